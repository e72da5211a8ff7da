package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func parsePath(t *testing.T, s string) path {
	t.Helper()
	var p path
	if err := p.Set(s); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestFindValue(t *testing.T) {
	t.Parallel()
	const text = ` {"a": {"b": [10, {"c": "x\"]}"}, [1,2]]}, "d.e": 1, "f\\g": 2, "n": null, "e": {}, "l": [],
		"t": true, "z": 1, "z": 2, "ü": -1.5e3, "\u0061\u0062": "escaped"} `
	document, ok := decodeJSON([]byte(text))
	if !ok {
		t.Fatal("not JSON")
	}
	for at, want := range map[string]string{
		`a.b.0`:     `10`,
		`a.b.1.c`:   `"x\"]}"`,
		`a.b.2`:     `[1,2]`,
		`a.b.2.1`:   `2`,
		`d\.e`:      `1`,
		`f\\g`:      `2`,
		`n`:         `null`,
		`e`:         `{}`,
		`l`:         `[]`,
		`t`:         `true`,
		`z`:         `2`, // the last one counts
		`ü`:         `-1.5e3`,
		`ab`:        `"escaped"`,
		`a.b.3`:     `null`, // there is nothing
		`a.b.-1`:    `null`,
		`a.b.c`:     `null`,
		`a.b.0.c`:   `null`,
		`l.0`:       `null`,
		`e.x`:       `null`,
		`n.x`:       `null`,
		`missing`:   `null`,
		`\u0061`:    `null`,
		`a.b.1.c.d`: `null`,
	} {
		value, _, _ := findValue(document, parsePath(t, at))
		if got := formatJSON(value); got != want {
			t.Errorf("%s: %s, want %s", at, got, want)
		}
	}
	for _, scalar := range []string{`1`, `"a"`, `null`, ` [ ] `, `{}`} {
		if (&fieldPaths{id: path{"a"}}).hasAny([]byte(scalar)) {
			t.Errorf("%s has a value", scalar)
		}
	}
}

func TestEventFields(t *testing.T) {
	t.Parallel()
	noon := time.Date(2018, 2, 1, 12, 0, 0, 0, time.UTC)
	paths := fieldPaths{id: path{"id"}, key: path{"p", "net"}, eventType: path{"p", "type"}, time: path{"p", "time"}}
	for line, want := range map[string]rheo.Event{
		`{"id":"a","p":{"net":"us","type":"q","time":1517486400000}}`:          {ID: "a", Key: "us", Type: "q", Timestamp: noon},
		`{"id":12345678901234567890,"p":{"time":"2018-02-01T13:00:00+01:00"}}`: {ID: "12345678901234567890", Timestamp: noon},
		`{"id":"a","p":{"net":null,"type":null,"time":1517486400000.5}}`:       {ID: "a", Timestamp: noon.Add(500 * time.Microsecond)},
		`{"id":"ü","p":{"net":7,"time":1517486400}}`:                           {ID: "ü", Key: "7", Timestamp: noon},
	} {
		e, err := paths.newEvent([]byte(line))
		if err != nil || e.ID != want.ID || e.Key != want.Key || e.Type != want.Type || !e.Timestamp.Equal(want.Timestamp) || string(e.Payload) != line {
			t.Errorf("%s: %+v, %v", line, e, err)
		}
	}
	for line, want := range map[string]string{
		`{"p":{"time":1}}`:                        "there is nothing at --id id",
		`{"id":null,"p":{"time":1}}`:              "there is nothing at --id id",
		`{"id":"","p":{"time":1}}`:                "there is nothing at --id id",
		`{"id":["x"],"p":{"time":1}}`:             `--id id is ["x"]; it must be text or a number`,
		`{"id":"a","p":{"net":true}}`:             "--key p.net is true",
		`{"id":"a","p":{"type":{}}}`:              "--type p.type is {}",
		`{"id":"a","p":{}}`:                       "there is nothing at --time p.time",
		`{"id":"a","p":{"time":"yesterday"}}`:     `--time p.time: "yesterday" is not a time`,
		`{"id":"a","p":{"time":1e300}}`:           "--time p.time: 1e300 is not in the years",
		`{"id":"a","p":{"time":true}}`:            "--time p.time: true is not a time",
		`{"id":"a","p":{"time":999999999999999}}`: "years 1 to 9999",
	} {
		if _, err := paths.newEvent([]byte(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
	var none fieldPaths
	if e, err := none.newEvent([]byte(`5`)); err != nil || e.ID != "" || !e.Timestamp.IsZero() {
		t.Errorf("without paths: %+v, %v", e, err)
	}
}

func TestPathErrors(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", ".", "a.", ".a", "a..b"} {
		var p path
		if err := p.Set(text); err == nil {
			t.Errorf("%q is a path: %q", text, p)
		}
	}
}

func FuzzPath(f *testing.F) {
	f.Add(`a\.b.0.c\\`)
	f.Fuzz(func(t *testing.T, text string) {
		var p path
		if p.Set(text) == nil && !slices.Equal(parsePath(t, p.String()), p) {
			t.Errorf("%q is %q, and is printed as %q", text, []string(p), p.String())
		}
	})
}

func TestOtherCapitalsDoNotReplaceAFieldThatTheInputHas(t *testing.T) {
	t.Parallel()
	paths := fieldPaths{key: path{"user"}}
	var keys []string
	for _, line := range []string{`{"USER":"a"}`, `{"user":"b","User":"x"}`, `{"User":"x"}`, `{"User":{}}`, `{"user":"c"}`} {
		e, err := paths.newEvent([]byte(line))
		must(t, err)
		keys = append(keys, e.Key)
	}
	if !slices.Equal(keys, []string{"a", "b", "", "", "c"}) {
		t.Errorf("the keys are %q", keys)
	}
}

func TestFieldWithOtherCapitalsIsSuggested(t *testing.T) {
	t.Parallel()
	for _, paths := range []fieldPaths{{id: path{"at"}}, {time: path{"at"}}} {
		_, err := paths.newEvent([]byte(`{"at":"2030-01-07T08:00:00Z"}`))
		must(t, err)
		_, err = paths.newEvent([]byte(`{"At":"2030-01-07T08:00:00Z"}`))
		contains(t, fmt.Sprint(err), "this line has At (did you mean At?)")
	}
}
