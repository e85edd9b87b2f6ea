package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"sync"

	utiljson "k8s.io/apimachinery/pkg/util/json"
)

// The arguments for rules. They match the schema in tests/oracle/cel/rules-libraries.jsonl.
var (
	ruleTexts = []string{"self.s", "self.t", "self.l[0]", "self.m['a']", "self.o.x.y", "self.ml[0].k", "self.e", "self.id", "'1.2.3.4'", "(self.b ? self.s : self.t)", "self.s + self.e"}
	ruleLists = []string{"self.l", "self.n", "self.un", "self.set", "self.nested", "self.ml", "self.l.map(x, x + 'y')", "self.n.filter(x, x > 1)", "self.mm['a']", "[self.s, self.t]", "self.l + self.set", "self.nested[0]"}
	ruleTimes = []string{"self.at", "self.day", "timestamp('2024-01-01T00:00:00Z')"}
)

// ruleFamilies are expressions. Each becomes a rule by wrapping it in a list and checking its size.
var ruleFamilies = []family{
	{"ip($0)", [][]string{ruleTexts}}, {"isIP($0)", [][]string{ruleTexts}}, {"ip.isCanonical($0)", [][]string{ruleTexts[:4]}},
	{"cidr($0)", [][]string{ruleTexts[:4]}}, {"isCIDR($0)", [][]string{ruleTexts[:4]}},
	{"cidr('10.0.0.0/8').containsIP($0)", [][]string{ruleTexts}}, {"cidr('10.0.0.0/8').containsCIDR($0)", [][]string{ruleTexts[:4]}},
	{"ip(self.s) == ip($0)", [][]string{ruleTexts[:4]}},
	{"quantity($0)", [][]string{ruleTexts}}, {"isQuantity($0)", [][]string{ruleTexts}}, {"quantity('1').add(self.i)", nil},
	{"url($0).getHost()", [][]string{ruleTexts}}, {"isURL($0)", [][]string{ruleTexts[:3]}}, {"url(self.t) == url($0)", [][]string{ruleTexts[:3]}},
	{"semver($0)", [][]string{ruleTexts}}, {"isSemver($0, true)", [][]string{ruleTexts[:4]}},
	{"format.dns1123Label().validate($0)", [][]string{ruleTexts}}, {"format.named($0)", [][]string{ruleTexts[:4]}},
	{"$0.charAt(0)", [][]string{ruleTexts}}, {"$0.indexOf($1)", [][]string{ruleTexts, {"'a'", "self.s"}}}, {"$0.lastIndexOf('a')", [][]string{ruleTexts}},
	{"$0.lowerAscii()", [][]string{ruleTexts}}, {"$0.trim()", [][]string{ruleTexts}}, {"$0.substring(1)", [][]string{ruleTexts}},
	{"$0.replace($1, $2)", [][]string{ruleTexts[:6], {"''", "'a'", "self.s", "'abc'"}, {"''", "'xy'", "self.e", "self.t"}}},
	{"$0.replace($1, 'xyz').replace('x', $0)", [][]string{ruleTexts[:4], {"'a'", "self.s"}}},
	{"$0.split($1)", [][]string{ruleTexts, {"'.'", "self.e"}}}, {"$0.split('.', $1)", [][]string{ruleTexts[:3], {"2", "-1", "self.i"}}},
	{"$0.split('.').join($1)", [][]string{ruleTexts, {"','", "self.s"}}}, {"$0.split('.').all(x, x.matches('[0-9]+'))", [][]string{ruleTexts}},
	{"strings.quote($0)", [][]string{ruleTexts}}, {"strings.quote($0).size()", [][]string{ruleTexts[:3]}},
	{"'%s'.format([$0])", [][]string{append(ruleTexts, ruleLists...)}}, {"self.s.format([$0])", [][]string{ruleTexts[:2]}},
	{"$0.find($1)", [][]string{ruleTexts, {"'[0-9]+'", "self.e"}}}, {"$0.findAll($1)", [][]string{ruleTexts, {"'.'", "self.e"}}},
	{"$0.matches($1)", [][]string{ruleTexts, {"'^[0-9.]+$'", "self.e"}}}, {"$0.contains($1)", [][]string{ruleTexts, {"'a'", "self.t"}}},
	{"$0.startsWith($1)", [][]string{ruleTexts, {"'a'", "self.s"}}}, {"$0 == $1", [][]string{ruleTexts, ruleTexts}}, {"$0 < $1", [][]string{ruleTexts, ruleTexts[:3]}},
	{"$0 + $1", [][]string{ruleTexts, ruleTexts[:4]}}, {"size($0 + $1)", [][]string{ruleTexts, ruleTexts[:3]}}, {"bytes($0)", [][]string{ruleTexts}}, {"string(bytes($0))", [][]string{ruleTexts[:3]}},
	{"$0.isSorted()", [][]string{ruleLists}}, {"$0.sum()", [][]string{ruleLists}}, {"$0.max()", [][]string{ruleLists}}, {"$0.min()", [][]string{ruleLists}},
	{"$0.indexOf($1)", [][]string{ruleLists, {"1", "'a'", "self.s"}}}, {"$0.join($1)", [][]string{ruleLists, {"','", "self.s"}}}, {"$0.join()", [][]string{ruleLists}},
	{"$0.slice(0, 1)", [][]string{ruleLists}}, {"$0.slice(0, self.i)", [][]string{ruleLists[:3]}}, {"$0.flatten()", [][]string{ruleLists}}, {"$0.flatten($1)", [][]string{ruleLists[:5], {"1", "3", "self.i"}}},
	{"$0.sort()", [][]string{ruleLists}}, {"$0.sortBy(x, x)", [][]string{ruleLists}}, {"self.ml.sortBy(x, $0)", [][]string{{"x.k", "x.v", "-x.v"}}}, {"$0.reverse()", [][]string{ruleLists}}, {"$0.distinct()", [][]string{ruleLists}},
	{"lists.range($0)", [][]string{{"3", "self.i", "size(self.l)"}}}, {"sets.contains($0, $1)", [][]string{ruleLists, {"self.l", "self.set", "self.n", "[1]", "['a']"}}},
	{"sets.equivalent($0, $1)", [][]string{ruleLists[:5], {"self.l", "self.set", "self.n"}}}, {"sets.intersects($0, $1)", [][]string{ruleLists[:5], {"self.l", "self.set", "self.n"}}},
	{"$0.all(x, x == x)", [][]string{ruleLists}}, {"$0.exists(x, x in $0)", [][]string{ruleLists}}, {"$0.exists_one(x, x == $0[0])", [][]string{ruleLists}}, {"$0.map(x, [x])", [][]string{ruleLists}},
	{"$0.all(x, $1.all(y, x == x && y == y))", [][]string{ruleLists, ruleLists[:4]}}, {"$0.transformList(i, v, i)", [][]string{ruleLists}}, {"$0 + $1", [][]string{ruleLists, ruleLists}}, {"$0 == $1", [][]string{ruleLists, ruleLists}},
	{"$0.size()", [][]string{append(ruleLists, "self.m", "self.mm", "self.o", "self.open", "self.raw")}}, {"$0[0]", [][]string{ruleLists}}, {"$0[?9].orValue($0[0])", [][]string{ruleLists}},
	{"self.m.all(k, $0)", [][]string{{"k != ''", "self.m[k].size() > 2", "quantity(self.m[k]).sign() > 0", "isIP(self.m[k])", "k in self.l"}}}, {"self.m.transformMap(k, v, $0)", [][]string{{"v", "k", "v + k"}}},
	{"self.mm.all(k, self.mm[k].all(x, $0))", [][]string{{"x > 0", "x in self.n", "self.un.exists(y, y == x)"}}}, {"self.ml.all(x, $0)", [][]string{{"x.v > 0", "has(x.v)", "x.k.size() < 9", "self.ml.exists_one(y, y.k == x.k)"}}},
	{"$0.$1()", [][]string{ruleTimes, {"getFullYear", "getHours", "getMilliseconds", "getDayOfWeek"}}}, {"$0 - $1", [][]string{ruleTimes, ruleTimes}}, {"$0 + self.long", [][]string{ruleTimes}}, {"self.long.getMinutes()", nil},
	{"$0", [][]string{{"self", "self.o.dash__name", "self.o.dot__dot__name", "self.o.__namespace__", "self.o.a__underscores__b", "self.o.x", "self.ios", "self.open", "self.open.p", "self.open.unknown", "self.emb", "self.emb.metadata.name",
		"self.emb.kind", "self.emb.spec", "self.nul", "self.absent.z", "self.raw", "self.absent.?z", "self.?absent.z.hasValue()", "self.nope", "self.i + 1u", "self.i / 0", "self.f + 1.0", "self.i + self.f", "type(self.ios)", "self.metadata"}}},
	{"has($0)", [][]string{{"self.s", "self.nul", "self.absent", "self.absent.z", "self.o.x.y", "self.m.a", "self.m.zz", "self.emb.metadata.name", "self.open.p", "self.ml[0].v"}}},
	{"self.ios == $0", [][]string{{"'50%'", "50", "self.ios", "self.s"}}}, {"type(self.ios) == string ? self.ios.contains($0) : self.ios > 3", [][]string{{"'%'", "self.s"}}}, {"$0 in self.m", [][]string{{"'a'", "self.s", "self.e"}}}, {"$0 in self.set", [][]string{{"'p'", "self.s"}}},
	{"$0 in self.n", [][]string{{"1", "self.i", "1.0"}}}, {"self.$0 == oldSelf.$0", [][]string{{"s", "i", "l", "set", "ml", "m"}}}, {"oldSelf.$0.all(x, x in self.$0)", [][]string{{"l", "set", "ml"}}}, {"self.set + oldSelf.set == oldSelf.set", nil},
	{"self.b ? $0 : $1", [][]string{ruleTexts[:4], ruleTexts[1:4]}}, {"self.b && $0 != ''", [][]string{ruleTexts[:4]}}, {"{$0: $1}", [][]string{ruleTexts[:3], ruleTexts[:3]}}, {"optional.of($0).optMap(x, x + x)", [][]string{ruleTexts[:4]}}, {"optional.ofNonZeroValue($0)", [][]string{ruleTexts[:4]}},
}

func printRules() {
	seen := map[string]bool{}
	lines := json.NewEncoder(os.Stdout)
	lines.SetEscapeHTML(false)
	for _, f := range ruleFamilies {
		f.combine(nil, func(expr string) {
			if rule := "[" + expr + "].size() == 1"; !seen[rule] {
				seen[rule] = true
				if err := lines.Encode(map[string]string{"rule": rule}); err != nil {
					fmt.Fprintln(os.Stderr, err)
					os.Exit(1)
				}
			}
		})
	}
}

// ruleFixture loads the schema and values from the first line of the file $RULES.
var ruleFixture = sync.OnceValues(func() (ruleInput, error) {
	var input struct {
		ruleInput
		Old any `json:"old"`
	}
	text, err := os.ReadFile(os.Getenv("RULES"))
	if err != nil {
		return input.ruleInput, err
	}
	line, _, _ := bytes.Cut(text, []byte("\n"))
	err = utiljson.Unmarshal(line, &input)
	input.OldValue = input.Old
	return input.ruleInput, err
})

func runTyped(line []byte) (result, error) {
	input, err := ruleFixture()
	if err != nil {
		return result{}, err
	}
	var parsed ruleInput
	if err := json.Unmarshal(line, &parsed); err != nil {
		return result{}, err
	}
	input.Rule = parsed.Rule
	got, err := compileAndEvalRule(input)
	got.Rule = input.Rule
	return got, err
}
