package cli

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestPathThatNoLineHas(t *testing.T) {
	t.Parallel()
	const lines = `{"id":"1","customer":"alice"}` + "\n" + `{"id":"2","customer":"bob","what":{"a.b":"x"}}` + "\n"
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.stdin = lines
	for _, file := range []string{"-", writeFile(t, "x", lines)} {
		for flag, want := range map[string]string{
			"--key=custmer":          "the first line has customer, id (did you mean customer?)",
			"--key=payload.customer": "did you mean customer?",
			"--key=$.customer":       "did you mean customer?",
			"--type=order.placed":    "--type takes the path of a field",
			"--id=ids":               "this line has customer, id (did you mean id?)",
		} {
			s.refused(exitFailed, want, "append", "n", file, flag)
		}
	}
	if left := s.ok("query", "n", "--json"); left != "" {
		t.Fatalf("in the stream: %s", left)
	}
	contains(t, s.ok("append", "n", "--id", "id", "--type", `what.a\.b`), "appended 2 events", "1 event without a type")
	if got := events(t, s.ok("query", "n", "--json")); len(got) != 2 || got[0].ID != "1" || got[1].Type != "x" {
		t.Errorf("%+v", got)
	}
}

func TestAppendFormats(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	for name, test := range map[string]struct {
		file  string
		flags []string
	}{
		"array":    {`[{"id":"a","n":1.5},{"id":"b","n":2}]`, nil},
		"indented": {"[\r\n {\"id\": \"a\",\r\n  \"n\": 1.5},\r\n {\"id\":\"b\",\"n\":2}\r\n]", nil},
		"table":    {"Orders;\n;\nid;n\na;1,5\nb;2\n", []string{"--number", "n"}},
	} {
		s.ok("stream", "create", name)
		s.ok(append([]string{"append", name, writeFile(t, "x", test.file), "--id", "id"}, test.flags...)...)
		var got []string
		for _, e := range events(t, s.ok("query", name, "--json")) {
			got = append(got, e.ID, string(e.Payload))
		}
		if want := []string{"a", `{"id":"a","n":1.5}`, "b", `{"id":"b","n":2}`}; !slices.Equal(got, want) {
			t.Errorf("%s: %q", name, got)
		}
	}
	s.stdin = "[1,2]"
	r := s.run("append", "array")
	contains(t, r.stdout+r.stderr, "appended 1 event", "add --format json")
	s.stdin = "[1,2,x]"
	s.refused(exitFailed, "continue with element 3", "append", "array", "--format", "json")
}

func TestAppendLater(t *testing.T) {
	t.Parallel()
	s := memstore.New(nil)
	stream, err := rheo.New(s, nil).EnsureStream(t.Context(), "n", nil)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	a := &app{
		stdin: strings.NewReader(`{"k":"alice","n":"reminder"}`), stdout: &out, stderr: &out,
		stores: map[string]storeKind{"kept": {open: func(context.Context, request) (rheo.Store, func() error, error) {
			return s, func() error { return nil }, nil
		}}},
	}
	a.run(t.Context(), []string{"--store", "kept:", "append", "n", "--key", "k", "--name", "n", "--at", "3d"})
	contains(t, out.String(), "scheduled 1 event in stream n")
	got, err := rheo.Collect(stream.Scheduled(t.Context(), rheo.Filter{}))
	if err != nil || len(got) != 1 || got[0].Name != "reminder" || got[0].Key != "alice" || time.Until(got[0].At).Round(day) != 3*day {
		t.Errorf("%+v, %v", got, err)
	}
}
