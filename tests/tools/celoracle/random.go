package main

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// A corpus holds sample values and the characters used to mutate them.
type corpus struct {
	texts    []string
	alphabet string
}

var corpora = map[string]corpus{
	"ip":       {[]string{"1.2.3.4", "2001:db8::1", "::", "fe80::1%eth0", "1:2:3:4:5:6:7:8", "::ffff:1.2.3.4", "64:ff9b::1.2.3.4", "ff02::1", "abcd:EF01::"}, "0123456789abcdefF:.%/ x"},
	"cidr":     {[]string{"10.0.0.0/8", "192.168.1.7/24", "2001:db8::1/64", "::/0", "0.0.0.0/0", "1.2.3.4/33", "::1/128"}, "0123456789/:. +-"},
	"quantity": {[]string{"1", "0", "100m", "1.5Gi", "0.001", "1e3", "-5k", "12.34M", "3Ei", "999999999999999999", "0.1n", "1E+5", ".5", "5.", "8Pi", "00012", "123456789012345678901234567890"}, "0123456789.+-eEinumkMGTPK "},
	"url":      {[]string{"https://user:pass@example.com:8080/a/b?x=1&y=2#frag", "http://[::1]:80/p", "/path/only?q", "mailto:x@y", "ftp://h:1:2/", "https://ex%41mple/", "https://[fe80::1%25eth0]/x", "http://a.b/%7Efoo%2Fbar/é", "*"}, "abAZ09/:?#[]@!$&'()*+,;=%25é \\\"<>^`{|}~-._"},
	"semver":   {[]string{"1.2.3", "v1.2.3", "1.2", "1.2.3-alpha.1+b.2", "01.2.3", "1.2.3-0.a.00", "18446744073709551615.1.1"}, "0123456789.-+avx_ é"},
	"name":     {[]string{"abc", "a.b.c", "example.com/Name", "2024-02-29", "2024-02-29T01:02:03.5Z", "123e4567-e89b-12d3-a456-426614174000", "AQIDBA=="}, "abAZ09-._/:=+TZé "},
	"text":     {[]string{"", "abcab", "Hello, Wörld 日本", "\t trim \u00a0", "a\"\\\n", "%/~.😀ÀİßſK"}, "abcab ABxyzé日😀\t\n\"\\%/~."},
	"part":     {[]string{"", "a", "é", "日", " ", "ab"}, "abé日 "},
	"regex":    {[]string{"a", "b+", "[a-c]", "[^a]", ".", "\\w+", "(a|b)", "a*", "^a", "b$", "\\b", "(?i)A", "\\p{L}", "[[:alpha:]]", "a{2,3}?", "(?P<n>a)", "\\x61", "\\Qa.b\\E", "(?=a)", "\\1", "a{1001}"}, "ab*+?()[]{}\\^$|.-,12pwdéQE"},
	"clause":   {[]string{"%s", "%d", "%f", "%.2f", "%e", "%.12e", "%b", "%x", "%X", "%o", "%s %s", "%%"}, "%sdfexXbo.12 é"},
	"int":      {[]string{"0", "1", "2", "3", "5", "13", "-1", "-5", "100", "9223372036854775807"}, ""},
	"list":     {[]string{"[1, 2, 3]", "[3, 1, 2, 1]", "[]", "['b', 'a']", "[1.5, -2.0, 1e22]", "n", "l", "u"}, ""},
	"value":    {[]string{"1", "-255", "7u", "'aé'", "b'ab'", "true", "null", "[1.25]", "{'a': 1e7}", "duration('90m')", "ip('::1')"}, ""},
	"format":   {[]string{"dns1123Label", "dns1123Subdomain", "dns1035Label", "qualifiedName", "dns1123LabelPrefix", "labelValue", "uri", "uuid", "byte", "date", "datetime"}, ""},
}

// randomCalls holds call templates. Each #name# is replaced by a sample from that corpus. If the
// corpus has an alphabet, the sample is mutated and quoted.
var randomCalls = []string{"ip(#ip#)", "isIP(#ip#)", "ip.isCanonical(#ip#)", "cidr(#cidr#).masked()", "cidr(#cidr#).containsIP(#ip#)", "cidr(#cidr#).containsCIDR(#cidr#)",
	"[ip(#ip#)].map(i, [i.family() == 4, i.isUnspecified(), i.isLoopback(), i.isLinkLocalMulticast(), i.isLinkLocalUnicast(), i.isGlobalUnicast()])",
	"quantity(#quantity#)", "quantity(#quantity#).add(quantity(#quantity#))", "quantity(#quantity#).sub(#int#)", "quantity(#quantity#).asApproximateFloat()", "quantity(#quantity#).asInteger()", "quantity(#quantity#).compareTo(quantity(#quantity#))",
	"url(#url#)", "[url(#url#)].map(u, [u.getScheme(), u.getHost(), u.getHostname(), u.getPort(), u.getEscapedPath()])", "url(#url#).getQuery()", "semver(#semver#)", "semver(#semver#, true)", "semver(#semver#).compareTo(semver(#semver#))",
	"format.#format#().validate(#name#)", "#text#.charAt(#int#)", "#text#.indexOf(#part#, #int#)", "#text#.lastIndexOf(#part#)", "#text#.lastIndexOf(#part#, #int#)", "#text#.lowerAscii()", "#text#.upperAscii()", "#text#.trim()", "strings.quote(#text#)",
	"#text#.replace(#part#, #part#)", "#text#.replace(#part#, #part#, #int#)", "#text#.split(#part#)", "#text#.split(#part#, #int#)", "#text#.substring(#int#)", "#text#.substring(#int#, #int#)", "l.join(#part#)",
	"dyn(#clause#).format([dyn(#value#), dyn(#value#)])", "#clause#.format([#value#])", "#text#.find(#regex#)", "#text#.findAll(#regex#)", "#text#.findAll(dyn(s.size() > 0 ? #regex# : s), #int#)",
	"#list#.sort()", "#list#.max()", "#list#.isSorted()", "#list#.distinct()", "#list#.reverse()", "#list#.slice(#int#, #int#)", "sets.contains(dyn(#list#), dyn(#list#))", "sets.equivalent(dyn(#list#), dyn(#list#))", "jsonpatch.escapeKey(#text#)"}

// hugeExponent matches numbers that would take Go minutes to compute.
var hugeExponent = regexp.MustCompile(`[eE][+-]?[0-9]{4,}`)

func (s corpus) draw(r *rand.Rand) string {
	text := []rune(s.texts[r.Intn(len(s.texts))])
	letters := []rune(s.alphabet)
	if len(letters) == 0 {
		return string(text)
	}
	for range r.Intn(4) {
		at, letter := r.Intn(len(text)+1), letters[r.Intn(len(letters))]
		rest := text[at:]
		if len(rest) > 0 && r.Intn(2) == 0 {
			rest = rest[1:]
		}
		text = append(text[:at:at], append([]rune{letter}[:r.Intn(2)], rest...)...)
	}
	return strconv.Quote(string(text))
}

// printRandom writes calls with random arguments. The same seed gives the same calls.
func printRandom() {
	start, err1 := strconv.ParseInt(os.Getenv("SEED"), 10, 64)
	n, err2 := strconv.Atoi(os.Getenv("COUNT"))
	if err1 != nil || err2 != nil {
		fmt.Fprintln(os.Stderr, "set SEED and COUNT")
		os.Exit(2)
	}
	r := rand.New(rand.NewSource(start))
	lines := json.NewEncoder(os.Stdout)
	lines.SetEscapeHTML(false)
	for n > 0 {
		parts := strings.Split(randomCalls[r.Intn(len(randomCalls))], "#")
		for i := 1; i < len(parts); i += 2 {
			parts[i] = corpora[parts[i]].draw(r)
		}
		expr := strings.Join(parts, "")
		if strings.Contains(expr, "quantity") && hugeExponent.MatchString(expr) {
			continue
		}
		if err := lines.Encode(map[string]string{"expr": expr}); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		n--
	}
}
