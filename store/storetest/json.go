package storetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
)

// Databases often normalize JSON, for example by rounding numbers or refusing some characters. These cases check that
// every payload keeps its value.

func jsonCases() []testCase {
	return []testCase{
		{name: "every kind of value comes back", run: valuesComeBack},
		{name: "numbers keep every digit", run: numbersKeepDigits},
		{name: "payloads of 1 MiB and 64 levels come back", isLarge: true, run: largestPayloads},
		{name: "random documents come back", run: randomDocuments},
	}
}

func decodeJSON(raw []byte) (any, error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, fmt.Errorf("%q is not JSON: %w", raw, err)
	}
	return v, nil
}

// sameValue compares decoded JSON. Numbers are compared by exact value, regardless of notation.
func sameValue(a, b any) bool {
	switch a := a.(type) {
	case json.Number:
		b, ok := b.(json.Number)
		return ok && compareNumbers(a, b) == 0
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameValue)
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for k, v := range a {
			w, there := b[k]
			if !there || !sameValue(v, w) {
				return false
			}
		}
		return true
	}
	return a == b // nil, bool, string
}

func compareNumbers(a, b json.Number) int {
	x, okX := new(big.Rat).SetString(string(a))
	y, okY := new(big.Rat).SetString(string(b))
	if !okX || !okY {
		panic(fmt.Sprintf("%q or %q is not a number", a, b))
	}
	return x.Cmp(y)
}

func (s *subject) checkJSON(got []byte, want string) {
	s.Helper()
	g, err := decodeJSON(got)
	s.noError(err)
	w, err := decodeJSON([]byte(want))
	s.noError(err)
	if !sameValue(g, w) {
		s.Fatalf("the payload is another value\n got %.500s\nwant %.500s", got, want)
	}
}

// checkPayloads checks that the payloads survive every call that returns events.
func (s *subject) checkPayloads(payloads []string) {
	s.Helper()
	s.createStream(1, "g")
	for i, p := range payloads {
		e := rheo.Event{ID: fmt.Sprint("e", i), Payload: []byte(p)}
		s.checkJSON(s.appendEvents(e)[0].Payload, p)
	}
	found, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{}, nil))
	s.noError(err)
	deliveries := s.fetchEvents("g", len(payloads))
	s.reject("no", deliveries...)
	letters := s.deadLetters("g")
	equal(s, "dead letters", len(letters), len(payloads))
	for i, e := range s.readPartition(0) {
		s.checkJSON(e.Payload, payloads[i])
		s.checkJSON(deliveries[i].Payload, payloads[i])
		s.checkJSON(letters[i].Payload, payloads[i])
	}
	for _, e := range found {
		s.checkJSON(e.Payload, payloads[e.Sequence-1])
	}
}

func valuesComeBack(s *subject) {
	s.checkPayloads([]string{
		`null`, `true`, `false`, `""`, `"text"`, `0`, `{}`, `[]`, `[[],{},[{}],{"a":[]}]`,
		`{"a":{"b":{"c":[1,"2",null,true,{"d":{}}]}}}`,
		`{"":1}`, `{" ":1,"  ":2}`, `{"a.b":1,"a":{"b":2},"a.b.c":{".":{"..":3}}}`,
		`{"$set":1,"$":2,"a$b":{"$oid":"x"},"$numberLong":"1"}`, `{"_id":1,"__proto__":2,"id":3}`,
		`{"ключ":"значение","日本":"語","🚀":"👩‍👩‍👧‍👦","é":"e\u0301"}`,
		`"\"\\\/\b\f\n\r\t\u0001\u001f\u007f\u0080\u2028\u2029\ufeff\uffff"`, `"\u00e9\ud83d\ude80"`,
		`"'; DROP TABLE events; -- %s %d \\x00 {{}} ${x}"`, `"\\u0000"`,
		`{"a":null,"b":[null,null]}`, "{\"spaced\" :\t[ 1 ,\n2 ]\r\n}", `{"z":1,"a":2,"m":3}`, `[3,1,2,"3","1"]`,
		`{"twice":1,"twice":2}`, `{"at":"2026-01-31T23:59:59.123456789Z","uuid":"00000000-0000-7000-8000-000000000000"}`,
		`{"true":false,"null":"null","1":1,"00":0}`,
	})
}

func numbersKeepDigits(s *subject) {
	s.checkPayloads([]string{
		`9223372036854775807`, `-9223372036854775808`, `9007199254740993`, `-9007199254740993`, `18446744073709551615`,
		`0.1`, `1e-7`, `1.0`, `1.10`, `-0.5`, `-0`, `0.0`, `123456789.123456789`, `0.30000000000000004`, `3.141592653589793238462643383279`,
		`1e2`, `1E+2`, `100`, `1.5e300`, `-1.7976931348623157e308`, `2.2250738585072014e-308`, `5e-324`, `1e22`, `1e23`,
		`{"n":9223372036854775807,"list":[0.1,0.2,9007199254740993]}`,
		`12345678901234567890123456789012345678901234567890`,
	})
}

func largestPayloads(s *subject) {
	const (
		largest = 1 << 20
		deepest = 64
	)
	text := `"` + strings.Repeat("payload 🚀 ", largest/13) + `"`
	text = text[:len(text)-1] + strings.Repeat("x", largest-len(text)) + `"`
	if len(text) != largest {
		s.Fatalf("the payload has %d bytes", len(text))
	}
	s.checkPayloads([]string{
		text,
		strings.Repeat("[", deepest) + strings.Repeat("]", deepest),
		strings.Repeat(`{"k":`, deepest) + "1" + strings.Repeat("}", deepest),
	})
}

func randomDocuments(s *subject) {
	rng := s.newRandom()
	payloads := make([]string, s.scaleCount(200))
	for i := range payloads {
		raw, err := json.Marshal(randomValue(rng, 0))
		s.noError(err)
		payloads[i] = string(raw)
	}
	s.checkPayloads(payloads)
}

// alphabet includes characters that are special in at least one database.
var alphabet = []string{
	"a", "b", "Z", "0", "9", " ", ".", "$", "'", `"`, `\`, "/", "%", "_", ";", "-", ":", "{", "}", "[", "]", "?", "*", "@",
	"\n", "\t", "é", "ß", "語", "🚀", "\u2028",
}

func randomText(rng *rand.Rand) string {
	var b strings.Builder
	for range rng.IntN(8) {
		b.WriteString(alphabet[rng.IntN(len(alphabet))])
	}
	return b.String()
}

func randomNumber(rng *rand.Rand) json.Number {
	switch rng.IntN(4) {
	case 0:
		return json.Number(fmt.Sprint(rng.IntN(20) - 10))
	case 1:
		return json.Number(fmt.Sprint(int64(rng.Uint64())))
	case 2:
		return json.Number(fmt.Sprintf("%d.%02d", rng.IntN(10), rng.IntN(100)))
	default:
		return json.Number(fmt.Sprintf("%d.%de%d", rng.IntN(10), rng.IntN(1000), rng.IntN(60)-30))
	}
}

func randomValue(rng *rand.Rand, depth int) any {
	kind := rng.IntN(8)
	if depth > 3 {
		kind = rng.IntN(5)
	}
	switch kind {
	case 0:
		return nil
	case 1:
		return rng.IntN(2) == 0
	case 2, 3:
		return randomNumber(rng)
	case 4:
		return randomText(rng)
	case 5:
		list := make([]any, rng.IntN(5))
		for i := range list {
			list[i] = randomValue(rng, depth+1)
		}
		return list
	default:
		object := make(map[string]any)
		for range rng.IntN(5) {
			object[randomText(rng)] = randomValue(rng, depth+1)
		}
		return object
	}
}
