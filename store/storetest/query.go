package storetest

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// Every database compares values in its own way. These cases check that a condition selects the same events on every
// store: the number 1 does not equal the string "1", and strings compare byte by byte.

func queryCases() []testCase {
	return []testCase{
		{name: "a number does not equal a text", run: equalityIsTyped},
		{name: "in selects one of several values, and exists any value", run: inAndExists},
		{name: "greater and less compare only values of the same type", run: rangesStayWithinType},
		{name: "numbers are compared exactly", run: numbersCompareExactly},
		{name: "texts are compared byte by byte", run: textsCompareByBytes},
		{name: "conditions reach into the payload", run: pathsIntoPayload},
		{name: "a condition can compare the whole payload", run: wholePayload},
		{name: "conditions compare the fields of the event", run: ownFields},
		{name: "IDs are found, and IDs that do not exist are not", run: idsAreFound},
		{name: "conditions compare metadata", run: metadataConditions},
		{name: "special characters have no meaning in a condition", isLarge: true, run: difficultValues},
		{name: "all conditions must hold", run: conditionsAreCombined},
		{name: "a filter can have thousands of conditions or values", isLarge: true, run: longFilters},
		{name: "IDs, keys and types select events", run: selectedByLists},
		{name: "Since includes its time, and Before does not", run: timeBounds},
		{name: "sequences are limited exactly", run: sequenceBounds},
		{name: "partitions are selected", run: selectedPartitions},
		{name: "events are sorted by partition and sequence, or by time", run: queryOrder},
		{name: "a query returns no more events than its limit", run: queryLimit},
		{name: "random queries return what a simple evaluation selects", run: randomQueries},
	}
}

// appendPayloads appends one event per line, where a line is an ID, a space and the payload.
func (s *subject) appendPayloads(lines ...string) {
	s.Helper()
	events := make([]rheo.Event, len(lines))
	for i, line := range lines {
		id, payload, _ := strings.Cut(line, " ")
		events[i] = rheo.Event{ID: id, Payload: []byte(payload)}
	}
	s.appendEvents(events...)
}

// appendMixed appends events whose field "v" covers every JSON type.
func (s *subject) appendMixed() {
	s.Helper()
	s.createStream(1)
	s.appendPayloads(
		`one {"v":1}`, `dot {"v":1.0}`, `exp {"v":10e-1}`, `two {"v":2}`, `ten {"v":10}`, `neg {"v":-1}`, `half {"v":0.5}`,
		`s1 {"v":"1"}`, `s2 {"v":"2"}`, `s10 {"v":"10"}`, `s1.0 {"v":"1.0"}`, `empty {"v":""}`, `strue {"v":"true"}`, `snull {"v":"null"}`,
		`t {"v":true}`, `f {"v":false}`, `null {"v":null}`, `missing {"w":1}`,
		`obj {"v":{"v":1}}`, `arr {"v":[1]}`, `noobj {"v":{}}`, `noarr {"v":[]}`,
	)
}

func equalityIsTyped(s *subject) {
	s.appendMixed()
	const all = "one dot exp two ten neg half s1 s2 s10 s1.0 empty strue snull t f null missing obj arr noobj noarr"
	without := func(ids string) string {
		var rest []string
		for id := range strings.FieldsSeq(all) {
			if !strings.Contains(" "+ids+" ", " "+id+" ") {
				rest = append(rest, id)
			}
		}
		return strings.Join(rest, " ")
	}
	type text string
	for _, c := range []struct {
		value any
		ids   string
	}{
		{1, "one dot exp"},
		{1.0, "one dot exp"},
		{uint8(1), "one dot exp"},
		{json.Number("1.00"), "one dot exp"},
		{float32(0.5), "half"},
		{int64(-1), "neg"},
		{0, ""},
		{"1", "s1"},
		{text("1"), "s1"},
		{"1.0", "s1.0"},
		{"", "empty"},
		{"true", "strue"},
		{true, "t"},
		{false, "f"},
		{nil, "null"},
		{"null", "snull"},
		{"[1]", ""},
		{"{}", ""},
		{`{"v":1}`, ""},
		{"[]", ""},
		{"t", ""},
	} {
		s.checkCondition("payload.v", "=", c.value, c.ids)
		s.checkCondition("payload.v", "!=", c.value, without(c.ids))
	}
	s.checkCondition("payload.nowhere", "=", nil, "")
	s.checkCondition("payload.nowhere", "!=", nil, all)
	s.checkCondition("payload.v.v", "=", 1, "obj")
	s.checkCondition("payload.v.0", "=", 1, "arr")
}

func inAndExists(s *subject) {
	s.appendMixed()
	s.checkCondition("payload.v", "in", []any{}, "")
	s.checkCondition("payload.v", "in", []any{1, "2", nil, false}, "one dot exp s2 f null")
	s.checkCondition("payload.v", "in", []int{1, 2, 3}, "one dot exp two")
	s.checkCondition("payload.v", "in", []string{"1", "", "1", "none"}, "s1 empty")
	s.checkCondition("payload.v", "in", []any{"true"}, "strue")
	s.checkCondition("id", "in", []string{"ten", "two", "eleven"}, "two ten")
	s.checkCondition("payload.v", "exists", nil,
		"one dot exp two ten neg half s1 s2 s10 s1.0 empty strue snull t f null obj arr noobj noarr")
	s.checkCondition("payload.w", "exists", nil, "missing")
	s.checkCondition("payload.v.v", "exists", nil, "obj")
	s.checkCondition("payload.v.v.v", "exists", nil, "")
	s.checkCondition("payload.v.0", "exists", nil, "arr")
	s.checkCondition("payload.v.1", "exists", nil, "")
	many := []string{"t", "1"}
	for i := range 2000 {
		many = append(many, fmt.Sprint("id-", i))
	}
	s.checkCondition("id", "in", many, "t")
	s.checkCondition("payload.v", "in", many, "s1")
}

func rangesStayWithinType(s *subject) {
	s.appendMixed()
	s.checkCondition("payload.v", ">", 1, "two ten")
	s.checkCondition("payload.v", ">=", 1, "one dot exp two ten")
	s.checkCondition("payload.v", "<", 1, "neg half")
	s.checkCondition("payload.v", "<=", 1, "one dot exp neg half")
	s.checkCondition("payload.v", ">", -1000, "one dot exp two ten neg half")
	s.checkCondition("payload.v", ">", "1", "s2 s10 s1.0 strue snull")
	s.checkCondition("payload.v", ">=", "1", "s1 s2 s10 s1.0 strue snull")
	s.checkCondition("payload.v", "<", "2", "s1 s10 s1.0 empty")
	s.checkCondition("payload.v", "<=", "2", "s1 s2 s10 s1.0 empty")
	s.checkCondition("payload.v", "<=", "", "empty")
	s.checkCondition("payload.v", ">=", "", "s1 s2 s10 s1.0 empty strue snull")
	s.checkCondition("payload.nowhere", ">", 0, "")
	s.checkCondition("payload.nowhere", "<", "z", "")
}

func numbersCompareExactly(s *subject) {
	s.createStream(1)
	s.appendPayloads(
		`a {"n":9007199254740992}`, `b {"n":9007199254740993}`, `c {"n":9007199254740994}`,
		`d {"n":9223372036854775806}`, `e {"n":9223372036854775807}`, `f {"n":9.223372036854775807e18}`, `g {"n":18446744073709551615}`,
		`h {"n":-9223372036854775808}`, `i {"n":0.1}`, `j {"n":0.10000000000000000555}`, `k {"n":1e-1}`, `l {"n":0.3}`,
		`m {"n":0.30000000000000004}`, `n {"n":-0}`, `o {"n":0.0}`, `p {"n":1e300}`,
	)
	n := func(s string) json.Number { return json.Number(s) }
	s.checkCondition("payload.n", "=", int64(9007199254740993), "b")
	s.checkCondition("payload.n", "in", []any{int64(9007199254740992), n("9007199254740994.0")}, "a c")
	s.checkCondition("payload.n", ">", int64(9223372036854775806), "e f g p")
	s.checkCondition("payload.n", "=", int64(9223372036854775807), "e f")
	s.checkCondition("payload.n", "=", uint64(18446744073709551615), "g")
	s.checkCondition("payload.n", "<=", int64(-9223372036854775808), "h")
	s.checkCondition("payload.n", "=", 0.1, "i k")
	s.checkCondition("payload.n", ">", n("0.1"), "a b c d e f g j l m p")
	s.checkCondition("payload.n", "=", n("0.10000000000000000555"), "j")
	s.checkCondition("payload.n", "=", n("0.30"), "l")
	s.checkCondition("payload.n", "=", 0.1+0.2, "l") // constant arithmetic gives exactly 0.3
	s.checkCondition("payload.n", "=", 0, "n o")
	s.checkCondition("payload.n", "=", 1e300, "p")
	s.checkCondition("payload.n", "<", n("-1e18"), "h")
}

func textsCompareByBytes(s *subject) {
	s.createStream(1)
	s.appendPayloads(
		`a {"v":"a"}`, `B {"v":"B"}`, `b {"v":"b"}`, `aa {"v":"aa"}`, `as {"v":"a "}`, `e {"v":"\u00e9"}`, `e2 {"v":"e\u0301"}`,
		`wide {"v":"\uff5e"}`, `rocket {"v":"\ud83d\ude80"}`, `low {"v":"_"}`, `ten {"v":"10"}`, `nine {"v":"9"}`,
	)
	s.checkCondition("payload.v", "=", "b", "b")
	s.checkCondition("payload.v", "=", "a", "a")
	s.checkCondition("payload.v", "=", "é", "e")
	s.checkCondition("payload.v", "<", "a", "B low ten nine")
	s.checkCondition("payload.v", ">", "a", "b aa as e e2 wide rocket")
	s.checkCondition("payload.v", ">", "aa", "b e e2 wide rocket")
	s.checkCondition("payload.v", ">=", "é", "e wide rocket")
	s.checkCondition("payload.v", ">", "\uff5e", "rocket") // UTF-16 would sort these the other way
	s.checkCondition("payload.v", "<", "9", "ten")
	s.checkCondition("id", "<", "a", "B")
	s.checkCondition("id", ">=", "rocket", "wide rocket ten")
}

func pathsIntoPayload(s *subject) {
	s.createStream(1)
	s.appendPayloads(
		`nested {"a":{"b":{"c":1}}}`, `dotted {"a.b":{"c":2}}`, `all {"a.b.c":3}`,
		`list {"l":[10,20,{"x":[30,40]}]}`, `keys {"l":{"0":10,"1":20,"01":30}}`,
		`slash {"a\\b":4,"\\":5,"a\\.b":6}`, `own {"payload":{"x":7},"id":"8","metadata":{"x":9},"type":10}`,
		`odd {"a b":11,"'":12,"\"":13,"$x":14,"*":15,"[0]":16,"->":17,"%":18,"?":19,"a->b":20,"{}":21}`,
		`last {"twice":22,"twice":23}`, `uni {"ключ":{"🚀":24}}`, `case {"A":{"B":{"C":25}}}`,
	)
	for path, want := range map[string]string{
		"a.b.c": "nested 1", `a\.b.c`: "dotted 2", `a\.b\.c`: "all 3",
		"l.2.x.1": "list 40", "l.01": "keys 30", `a\\b`: "slash 4", `\\`: "slash 5", `a\\\.b`: "slash 6",
		"payload.x": "own 7", "metadata.x": "own 9", "type": "own 10",
		"a b": "odd 11", "'": "odd 12", `"`: "odd 13", "$x": "odd 14", "*": "odd 15", "[0]": "odd 16", "->": "odd 17", "%": "odd 18",
		"?": "odd 19", "a->b": "odd 20", "{}": "odd 21", "twice": "last 23", "ключ.🚀": "uni 24", "A.B.C": "case 25",
	} {
		id, value, _ := strings.Cut(want, " ")
		s.checkCondition("payload."+path, "=", json.Number(value), id)
		s.checkCondition("payload."+path, "exists", nil, id)
	}
	s.checkCondition("payload.l.0", "=", 10, "list keys")
	s.checkCondition("payload.l.1", ">=", 20, "list keys")
	s.checkCondition("payload.id", "=", "8", "own")
	s.checkCondition("payload.twice", "=", 22, "")
	for _, path := range []string{"l.-1", "l.3", "l.+0", "l.x", "l.2.x.0 ", "a.b.c.d", "a.b.C", "a*", "%.b"} {
		s.checkCondition("payload."+path, "exists", nil, "")
	}
}

func wholePayload(s *subject) {
	s.createStream(1)
	s.appendPayloads(`num 5`, `str "x"`, `null null`, `list [1,"x"]`, `obj {"0":1}`, `yes true`)
	s.checkCondition("payload", "=", 5, "num")
	s.checkCondition("payload", "=", "x", "str")
	s.checkCondition("payload", "=", nil, "null")
	s.checkCondition("payload", "!=", true, "num str null list obj")
	s.checkCondition("payload", ">", 4, "num")
	s.checkCondition("payload", "exists", nil, "num str null list obj yes")
	s.checkCondition("payload.0", "=", 1, "list obj")
	s.checkCondition("payload.1", "=", "x", "list")
}

func ownFields(s *subject) {
	s.createStream(1)
	noon := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for i, id := range strings.Fields("a b c") {
		e := newEvent(id)
		e.Timestamp = noon.Add(time.Duration(i) * time.Microsecond)
		if i > 0 {
			e.Key = fmt.Sprint("key", i)
			e.Type = fmt.Sprint("type", i)
		}
		s.appendEvents(e)
	}
	for _, c := range []struct {
		field, op string
		value     any
		ids       string
	}{
		{"id", "=", "b", "b"},
		{"id", "!=", "b", "a c"},
		{"id", ">", "a", "b c"},
		{"id", "exists", nil, "a b c"},
		{"id", "=", 1, ""},
		{"type", "=", "type1", "b"},
		{"type", "=", "", "a"},
		{"type", "exists", nil, "b c"},
		{"type", "!=", "type1", "a c"},
		{"type", "=", nil, ""},
		{"type", ">=", "type2", "c"},
		{"key", "=", "key2", "c"},
		{"key", "=", "", "a"},
		{"key", "exists", nil, "b c"},
		{"key", "in", []string{"key1", ""}, "a b"},
		{"key", "<=", "key1", "a b"},
		{"key", "=", strings.Repeat("k", 100_000), ""},
		{"key", "=", nil, ""},
		{"type", "=", strings.Repeat("t", 100_000), ""},
		{"partition", "=", 0, "a b c"},
		{"partition", ">", 0, ""},
		{"partition", "=", "0", ""},
		{"partition", "exists", nil, "a b c"},
		{"sequence", "=", 2, "b"},
		{"sequence", ">=", 2, "b c"},
		{"sequence", "in", []int{1, 3, 9}, "a c"},
		{"sequence", "<", 1.5, "a"},
		{"sequence", "!=", 2, "a c"},
		{"sequence", "=", "2", ""},
		{"timestamp", "=", noon, "a"},
		{"timestamp", ">", noon, "b c"},
		{"timestamp", "<=", "2026-01-31T12:00:00.000001Z", "a b"},
		{"timestamp", ">=", "2026-01-31T13:00:00.000002+01:00", "c"},
		{"timestamp", "!=", noon, "b c"},
		{"timestamp", "<", noon, ""},
		{"timestamp", "in", []any{noon, "2026-01-31T12:00:00.000002Z"}, "a c"},
		{"timestamp", "exists", nil, "a b c"},
		{"timestamp", "<", noon.Add(1500 * time.Nanosecond), "a b"},
		{"timestamp", "=", noon.Add(1), ""},
	} {
		s.checkCondition(c.field, c.op, c.value, c.ids)
	}
}

// The log is long enough that stores use their ID index.
func idsAreFound(s *subject) {
	s.createStream(1)
	n := s.scaleCount(3000)
	s.fillPartition(0, n)
	for _, id := range []string{"", "0", "0-", "0-0", "0-1x", "0-99999", "1-1", "zzz", " ", "🚀", "\n", strings.Repeat("0", 300), strings.Repeat("z", 100_000)} {
		s.checkCondition("id", "=", id, "")
		s.checkCondition("id", "in", []any{id, nil, 1}, "")
		s.checkCondition("id", "in", []string{"0-7", id, "0-3", "0-7"}, "0-3 0-7")
	}
	for _, sequence := range []int{1, 2, n / 2, n - 1, n} {
		id := idAt(0, int64(sequence))
		s.checkCondition("id", "=", id, id)
	}
	last := idAt(0, int64(n))
	s.checkCondition("id", "in", []string{last, "0-1"}, "0-1 "+last)
}

// Databases limit a statement's parameters and nesting, so a store can't simply send them a long filter.
func longFilters(s *subject) {
	s.createStream(1)
	s.appendPayloads(`a {"v":"a"}`, `b {"v":"b"}`, `c {"v":"c"}`)
	ids := []string{"b", "c"}
	var unequal, lists rheo.Filter
	for i := range 50_000 {
		ids = append(ids, fmt.Sprint(i))
		unequal.Where = append(unequal.Where, rheo.Condition{Field: "id", Op: "!=", Value: ids[i+2]})
	}
	for range 8 {
		lists.Where = append(lists.Where, rheo.Condition{Field: "id", Op: "in", Value: ids[:9000]})
	}
	for i, filter := range []rheo.Filter{unequal, lists, {IDs: ids}, where("payload.v", "in", ids)} {
		filter.Where = append(filter.Where, rheo.Condition{Field: "payload.v", Op: ">", Value: "b"})
		for _, byTime := range []bool{false, true} {
			equalList(s, fmt.Sprint("filter ", i), s.queryIDs(filter, rheo.QueryOptions{ByTime: byTime}), []string{"c"})
		}
	}
}

func metadataConditions(s *subject) {
	s.createStream(1)
	for id, metadata := range map[string]map[string]string{
		"a": {"k": "1", "a.b": "dots", `a\.b`: "slash"}, "b": {"k": "", "$x": "y"}, "c": nil, "d": {"K": "1", "a": "x", "'": "quote"},
	} {
		e := newEvent(id)
		e.Metadata = metadata
		e.Payload = []byte(`{"metadata":{"k":"1"},"k":"1"}`)
		s.appendEvents(e)
	}
	for _, c := range []struct {
		field, op string
		value     any
		ids       string
	}{
		{"metadata.k", "=", "1", "a"},
		{"metadata.k", "=", "", "b"},
		{"metadata.k", "=", 1, ""},
		{"metadata.k", "=", nil, ""},
		{"metadata.k", "exists", nil, "a b"},
		{"metadata.k", "!=", "1", "b c d"},
		{"metadata.k", "in", []string{"1", ""}, "a b"},
		{"metadata.k", ">=", "", "a b"},
		{"metadata.k", ">", "", "a"},
		{"metadata.a.b", "=", "dots", "a"},
		{`metadata.a\.b`, "=", "slash", "a"},
		{"metadata.a", "exists", nil, "d"},
		{"metadata.$x", "=", "y", "b"},
		{"metadata.'", "=", "quote", "d"},
		{"metadata.none", "exists", nil, ""},
		{"metadata.none", "<", "z", ""},
	} {
		found := sortIDs(s.queryIDs(where(c.field, c.op, c.value), rheo.QueryOptions{}))
		equalList(s, fmt.Sprintf("%s %s %#v", c.field, c.op, c.value), found, strings.Fields(c.ids))
	}
}

func difficultValues(s *subject) {
	s.createStream(1)
	for i, v := range difficultTexts {
		raw, err := json.Marshal(map[string]any{"v": v, v: i})
		s.noError(err)
		e := rheo.Event{ID: fmt.Sprint("h", i), Key: v, Metadata: map[string]string{"m": v}, Payload: raw}
		s.appendEvents(e)
	}
	for i, v := range difficultTexts {
		id := fmt.Sprint("h", i)
		for _, field := range []string{"payload.v", "key", "metadata.m"} {
			s.checkCondition(field, "=", v, id)
		}
		s.checkCondition("payload."+strings.NewReplacer(`\`, `\\`, ".", `\.`).Replace(v), "=", i, id)
	}
	s.checkCondition("payload.v", "in", difficultTexts, strings.Join(s.allIDs(), " "))
}
