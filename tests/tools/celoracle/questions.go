package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

// A family is a call template and the values to substitute for each `$n`.
type family struct {
	call string
	args [][]string
}

// invalidArgs holds invalid values, which replace one argument at a time.
var invalidArgs = []string{"1", "'x'", "dyn(1)", "dyn('x')", "null", "d", "[1.5]", "1 / 0"}

// libraryInput declares the variables available in "library" mode.
var libraryInput = exprInput{
	Types: map[string]string{"s": "string", "l": "list(string)", "n": "list(int)", "m": "map(string, list(int))", "u": "list(double)"},
	Values: map[string]any{
		"s": "the quick brown fox jumps over the lazy dog: é 日本 \U0001F600",
		"l": []any{"b", "a", "c", "a", "długi", ""},
		"n": []any{int64(3), int64(1), int64(2), int64(3), int64(-7)},
		"d": map[string]any{"a": int64(1)},
		"m": map[string]any{"a": []any{int64(1), int64(2)}, "b": []any{}},
		"u": []any{1.5, -0.5, 1e10},
		"e": []any{},
		"x": []any{int64(1), "a", 2.5, nil},
	},
	Authorizer: true,
	JSONPatch:  true,
}

var (
	ips = []string{"'192.168.0.1'", "'2001:DB8::68'", "'2001:db8::68'", "'::ffff:1.2.3.4'", "'fe80::1%eth0'", "'1.2.3'", "'256.0.0.1'",
		"''", "'0.0.0.0'", "'127.0.0.1'", "'::1'", "'::'", "'224.0.0.5'", "'ff02::1'", "'ff12::1'", "'169.254.1.1'", "'fe80::1'",
		"'255.255.255.255'", "'01.2.3.4'", "'1..2.3'", "'1:2'", "'::1::'", "'12345::'", "s"}
	cidrs = []string{"'192.168.0.0/24'", "'192.168.3.1/24'", "'10.0.0.0/8'", "'::1/128'", "'2001:db8::/32'", "'0.0.0.0/0'", "'::/0'",
		"'10.0.0.0'", "'10.0.0.0/33'", "'10.0.0.0/+3'", "'10.0.0.0/'", "'fe80::1%a/64'", "'::ffff:1.2.3.4/120'", "s"}
	quantities = []string{"'1'", "'0'", "'1.5Gi'", "'1Gi'", "'50k'", "'-200m'", "'1e3'", "'0.3'", "'9223372036854775807'", "'100Ei'",
		"'1e100'", "'12345678901234567890m'", "'1Ki1'", "''", "'1 '", "'1x'", "'+5'", "'Pi'", "'E85'", "'0Pi'", "s"}
	urls = []string{"'https://user:pw@example.com:80/path%2fx?a=1&b=x+y&a=%20#frag'", "'https://[::1]:80/'", "'https://[fe80::1%25en0]/'",
		"'/a b'", "'mailto:a@b'", "'*'", "''", "'a'", "':a'", "'https://a:b:80/'", "'ftp://a:b:80/'", "'https://[1.2.3.4]/'", "'https://a%zz/'",
		"'https://a b/'", "'/%'", "'/%é'", "'/\\x01'", "'HTTPS://Example.com'", "'https://a/?;=1&b'", "'file:///x'", "'https://example.com/%7efoo/é'", "s"}
	semvers = []string{"'1.2.3'", "'1.2.3-beta.1+b.5'", "'v1.0'", "'01.02.03'", "'1.2'", "''", "'1.2.3-01'", "'1.2.3-'", "'1.2.3+a_b'",
		"'1.x.3'", "'1-a'", "'99999999999999999999.0.0'", "'1.2.3-alpha'", "'1.2.3-2'", "'v'", "s"}
	texts   = []string{"''", "'abc'", "'tacocat'", "'Hello, Wörld 日本'", "'  \\t trim \\u00a0'", "s"}
	parts   = []string{"''", "'a'", "'o'", "'日'", "'ca'", "'zz'", "s"}
	numbers = []string{"0", "1", "3", "-1", "7", "1000"}
	lists   = []string{"[1, 2, 3]", "[3, 1, 2, 1]", "['b', 'a', 'B']", "[1.5, -2.0, 1137635886890591.25]", "[true, false]", "[1u, 3u]", "[duration('1h'), duration('-2m')]",
		"[timestamp('2024-01-01T00:00:00Z'), timestamp('2023-01-01T00:00:00Z')]", "[b'b', b'a']", "[]", "l", "n", "u", "x", "e", "dyn(l)", "[[1, 2], [3], []]",
		"[9223372036854775807, 1]", "[0.0 / 0.0, 1.0]", "[{'a': 1}, {'a': 1}]", "[null]"}
	clauses = []string{"%s", "%d", "%f", "%.2f", "%e", "%.12e", "%b", "%x", "%X", "%o"}
	values  = []string{"1", "-255", "7u", "1.5", "-1234567.891", "'aé'", "b'ab'", "true", "null", "[1, 2]", "{'a': [1.5]}", "duration('90m')",
		"timestamp('2024-01-01T00:00:00.5Z')", "int", "'NaN'", "'-Infinity'", "optional.of(1)", "x", "d", "1.0 / 0.0", "ip('::1')", "b'\\xff'"}
)

var families = []family{
	{"ip($0)", [][]string{ips}},
	{"isIP($0)", [][]string{ips}},
	{"ip.isCanonical($0)", [][]string{ips}},
	{"string(ip($0))", [][]string{ips[:3]}},
	{"ip($0).family()", [][]string{ips[:3]}},
	{"ip($0) == ip($1)", [][]string{ips[:3], ips[1:3]}},
	{"cidr($0)", [][]string{cidrs}},
	{"isCIDR($0)", [][]string{cidrs}},
	{"string(cidr($0))", [][]string{cidrs[:3]}},
	{"cidr($0).masked()", [][]string{cidrs[:7]}},
	{"cidr($0).prefixLength()", [][]string{cidrs[:3]}},
	{"cidr($0).ip()", [][]string{cidrs[:3]}},
	{"cidr($0).containsIP($1)", [][]string{cidrs[:7], {"'192.168.0.9'", "'2001:db8::1'", "'x'", "ip('10.1.1.1')", "dyn('10.0.0.1')"}}},
	{"cidr($0).containsCIDR($1)", [][]string{cidrs[:7], {"'192.168.0.0/25'", "'::1/128'", "'x'", "cidr('10.0.0.0/9')", "'10.0.0.0/7'"}}},
	{"cidr($0) == cidr($1)", [][]string{cidrs[:2], cidrs[:2]}},
	{"quantity($0)", [][]string{quantities}},
	{"isQuantity($0)", [][]string{quantities}},
	{"sign(quantity($0))", [][]string{quantities[:7]}},
	{"quantity($0).isInteger()", [][]string{quantities[:12]}},
	{"quantity($0).asInteger()", [][]string{quantities}},
	{"quantity($0).asApproximateFloat()", [][]string{quantities[:12]}},
	{"quantity($0).add($1)", [][]string{quantities[:12], {"quantity('1Ki')", "quantity('-1')", "20", "-9223372036854775807"}}},
	{"quantity($0).sub($1)", [][]string{quantities[:12], {"quantity('1Ki')", "quantity('1e90')", "20"}}},
	{"quantity($0).compareTo(quantity($1))", [][]string{quantities[:12], {"'1024Mi'", "'0.3'", "'1k'"}}},
	{"quantity($0).isLessThan(quantity($1))", [][]string{quantities[:4], {"'1024Mi'", "'1'"}}},
	{"quantity($0).isGreaterThan(quantity($1))", [][]string{quantities[:4], {"'1024Mi'", "'1'"}}},
	{"quantity($0) == quantity($1)", [][]string{quantities[:4], {"'1024Mi'", "'1'"}}},
	{"url($0)", [][]string{urls}},
	{"isURL($0)", [][]string{urls}},
	{"url($0).getScheme()", [][]string{urls[:6]}},
	{"url($0).getHost()", [][]string{urls[:6]}},
	{"url($0).getHostname()", [][]string{urls[:6]}},
	{"url($0).getPort()", [][]string{urls[:6]}},
	{"url($0).getEscapedPath()", [][]string{urls}},
	{"url($0).getQuery()", [][]string{urls[:4]}},
	{"url($0) == url($1)", [][]string{urls[:2], urls[:2]}},
	{"semver($0)", [][]string{semvers}},
	{"semver($0, $1)", [][]string{semvers, {"true", "false"}}},
	{"isSemver($0)", [][]string{semvers}},
	{"isSemver($0, $1)", [][]string{semvers, {"true"}}},
	{"semver($0).compareTo(semver($1))", [][]string{{"'1.2.3'", "'1.2.3-alpha'", "'1.2.3-2'"}, {"'1.2.3'", "'1.2.3-alpha.1'", "'1.2.3+x'", "'1.3.0-a'"}}},
	{"semver($0).isLessThan(semver($1))", [][]string{semvers[:2], semvers[:2]}},
	{"semver($0).isGreaterThan(semver($1))", [][]string{semvers[:2], semvers[:2]}},
	{"semver($0).major()", [][]string{semvers[:2]}},
	{"semver($0).minor()", [][]string{semvers[:2]}},
	{"semver($0).patch()", [][]string{semvers[:2]}},
	{"format.$0().validate($1)", [][]string{{"dns1123Label", "dns1123Subdomain", "dns1035Label", "qualifiedName", "dns1123LabelPrefix",
		"dns1123SubdomainPrefix", "dns1035LabelPrefix", "labelValue", "uri", "uuid", "byte", "date", "datetime"},
		{"'a'", "'A_b'", "'a-'", "''", "'2024-02-29'", "'2024-02-29T00:00:00Z'", "'123e4567-e89b-12d3-a456-426614174000'", "'AQID'", "'/x'", "s"}}},
	{"format.named($0)", [][]string{{"'dns1123Label'", "'x'", "s"}}},
	{"format.named($0).value() == format.uri()", [][]string{{"'uri'", "'date'"}}},
	{"$0.charAt($1)", [][]string{texts, numbers}},
	{"$0.indexOf($1)", [][]string{texts, parts}},
	{"$0.indexOf($1, $2)", [][]string{texts[2:4], parts[:5], numbers}},
	{"$0.lastIndexOf($1)", [][]string{texts, parts}},
	{"$0.lastIndexOf($1, $2)", [][]string{texts[2:4], parts[:5], append([]string{"12", "13"}, numbers...)}},
	{"$0.lowerAscii()", [][]string{texts}},
	{"$0.upperAscii()", [][]string{texts}},
	{"$0.trim()", [][]string{texts}},
	{"strings.quote($0)", [][]string{append([]string{"'a\"\\\\\\n\\a\\b\\f\\r\\t\\v'"}, texts...)}},
	{"$0.replace($1, $2)", [][]string{texts, parts[:4], {"''", "'XY'", "s"}}},
	{"$0.replace($1, $2, $3)", [][]string{texts[1:3], parts[:2], {"'XY'"}, numbers}},
	{"$0.split($1)", [][]string{texts, parts}},
	{"$0.split($1, $2)", [][]string{texts[:3], parts[:2], numbers}},
	{"$0.substring($1)", [][]string{texts, numbers}},
	{"$0.substring($1, $2)", [][]string{texts[2:4], numbers, numbers}},
	{"$0.join()", [][]string{lists}},
	{"$0.join($1)", [][]string{lists, {"', '", "s"}}},
	{"'$0'.format([$1])", [][]string{clauses, values}},
	{"dyn('$0').format([dyn($1)])", [][]string{clauses, {"1", "1.5", "'aé'", "null"}}},
	{"$0.format($1)", [][]string{{"'%%'", "'%'", "'%z'", "'%.f'", "'%s %s'", "'é%é'", "'%.3f|%s'", "s", "dyn('%.')", "dyn('%s %s')", "dyn('%.99999999999999999999f')"},
		{"[]", "[1]", "[1, 'a', 2.0]", "l", "x"}}},
	{"$0.find($1)", [][]string{texts, {"'[a-c]+'", "'(?i)H'", "'x*'", "'('", "s", "'\\\\p{L}+$'", "'a**'", "'*?a'", "'[b-a]'", "'\\\\'", "dyn('(')"}}},
	{"$0.findAll($1)", [][]string{texts, {"'[a-c]'", "'x*'", "')'", "'o.'"}}},
	{"$0.findAll($1, $2)", [][]string{texts[2:3], {"'[a-c]'"}, numbers}},
	{"$0.isSorted()", [][]string{lists}},
	{"$0.sum()", [][]string{lists}},
	{"$0.max()", [][]string{lists}},
	{"$0.min()", [][]string{lists}},
	{"$0.indexOf($1)", [][]string{lists, {"1", "'a'", "2.5"}}},
	{"$0.lastIndexOf($1)", [][]string{lists, {"1", "'a'"}}},
	{"$0.slice($1, $2)", [][]string{lists[:1], numbers, numbers}},
	{"$0.slice(1, 3)", [][]string{lists}},
	{"$0.flatten()", [][]string{append([]string{"[[1], [2, 3]]", "[[[1]], [[2]]]"}, lists...)}},
	{"$0.flatten($1)", [][]string{{"[[[1]], [[2, [3]]]]", "x", "m.map(k, m[k])"}, {"0", "1", "3", "7"}}},
	{"$0.sort()", [][]string{lists}},
	{"$0.sortBy(i, $1)", [][]string{lists, {"i", "-i", "1"}}},
	{"$0.reverse()", [][]string{lists}},
	{"$0.distinct()", [][]string{lists}},
	{"lists.range($0)", [][]string{{"0", "3", "-1", "n[0]", "2000000"}}},
	{"sets.contains($0, $1)", [][]string{{"[1, 2, 3]", "n", "x", "l"}, {"[1]", "[1, 4]", "[]", "x", "n"}}},
	{"sets.equivalent($0, $1)", [][]string{{"[1, 2, 3]", "n", "x", "l"}, {"[1, 1, 2, 3]", "[1.0, 2u, 3]", "[]", "l"}}},
	{"sets.intersects($0, $1)", [][]string{{"[1, 2, 3]", "n", "x", "l"}, {"[1]", "[4]", "[]", "x"}}},
	{"$0 == $1", [][]string{{"authorizer", "authorizer.path('/a')", "authorizer.group('a')", "quantity('1')", "ip('::1')", "url('/a')", "dyn(1)", "null"},
		{"authorizer", "authorizer.path('/a')", "quantity('1.0')", "dyn(quantity('1'))", "dyn(1)", "dyn(null)", "ip('::1')"}}},
	{"[$0] == [$1]", [][]string{{"ip('::1')", "quantity('1')"}, {"ip('::2')", "dyn(1)", "quantity('1000m')"}}},
	{"type($0)", [][]string{{"ip('::1')", "quantity('1')", "authorizer", "format.uri()", "optional.none()"}}},
	{"$0", [][]string{{"net.IP", "net.CIDR", "kubernetes.Quantity", "ip.isCanonical", "quantity('1').a", "ip('::1').a", "has(quantity('1').a)", "dyn(quantity('1')).a", "size(ip('::1'))", "string(quantity('1'))", "string(ip('::1'))"}}},
	{"dyn($0).$1(dyn($2))", [][]string{{"quantity('1')", "semver('1.0.0')"}, {"isLessThan", "compareTo", "add"}, {"quantity('1')", "semver('1.0.0')", "1"}}},
	{"jsonpatch.escapeKey($0)", [][]string{{"'a/b~c/~1'", "''", "s"}}},
	{"authorizer.path($0).check($1)", [][]string{{"'/healthz'", "''", "'  '", "s"}, {"'get'"}}},
	{"authorizer.path($0).check('get').$1()", [][]string{{"'/healthz'", "'/x'"}, {"allowed", "reason", "errored", "error"}}},
	{"authorizer.group('apps').resource($0).check('list').$1()", [][]string{{"'pods'", "'broken'", "'secrets'", "' '"}, {"allowed", "reason", "errored", "error"}}},
	{"authorizer.serviceAccount($0, $1).group('').resource('pods').check('get').reason()", [][]string{{"'default'", "'a.b'", "''"}, {"'sa'", "'a.b'", "'A'"}}},
	{"authorizer.group('').resource('pods').$0($1).check('get').reason()", [][]string{{"subresource", "namespace", "name"}, {"'x'", "''"}}},
	{"authorizer.group('').resource('pods').$0($1).check('get').allowed()", [][]string{{"fieldSelector", "labelSelector"}, {"'a=b'", "'a=b,c!=d'", "'('", "s"}}},
}

func (f family) expand(args []string) string {
	expr := f.call
	for i, arg := range args {
		expr = strings.ReplaceAll(expr, fmt.Sprintf("$%d", i), arg)
	}
	return expr
}

// printLibraryInputs prints an input for every call with every combination of its arguments.
func printLibraryInputs() {
	seen := map[string]bool{}
	lines := json.NewEncoder(os.Stdout)
	lines.SetEscapeHTML(false)
	emit := func(expr string) {
		if !seen[expr] {
			seen[expr] = true
			input := map[string]any{"expr": expr}
			if err := lines.Encode(input); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
		}
	}
	for _, f := range families {
		f.combine(nil, emit)
		args := make([]string, len(f.args))
		for i := range f.args {
			for j := range args {
				args[j] = f.args[j][0]
			}
			for _, w := range invalidArgs {
				args[i] = w
				if !strings.Contains(f.call, "'$"+fmt.Sprint(i)) && !strings.Contains(f.call, ".$"+fmt.Sprint(i)) {
					emit(f.expand(args))
				}
			}
		}
	}
}

func (f family) combine(args []string, emit func(string)) {
	if len(args) == len(f.args) {
		emit(f.expand(args))
		return
	}
	for _, arg := range f.args[len(args)] {
		f.combine(append(args, arg), emit)
	}
}
