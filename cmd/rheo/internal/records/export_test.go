package records

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// endless repeats its text, and counts the bytes that it has returned.
type endless struct {
	text  string
	count int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.text[e.count%len(e.text):])
	e.count += n
	return n, nil
}

func TestEndlessExport(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const limit = maxBuffered + 1<<20
	for _, c := range []struct{ start, repeated, want string }{
		{`{"orders":[`, `{"id":"a","payload":1},`, "not an exported event"},
		{`[[`, `{"id":"a"},`, "not an exported event"},
		{`"`, `x`, "not an exported event"},
		{`{"id":"a","payload":"`, `\"}`, "too much for an event"},
		{`[{"scheduled":{"payload":[`, "{},\n", "too much for an event"},
	} {
		rest := &endless{text: strings.Repeat(c.repeated, 1000)}
		r := &exportReader{source: io.MultiReader(strings.NewReader(c.start), rest), limit: limit}
		passed, err := io.Copy(io.Discard, r)
		if err == nil || !strings.Contains(err.Error(), c.want) || passed > maxBuffered+bufferSize || rest.count > limit+bufferSize {
			t.Errorf("%s: passed on %d of %d bytes: %v", c.start, passed, rest.count, err)
		}
	}
}

func TestLongExportedEvents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const short = `{"erased":{"id":"]"}}`
	long := `{"scheduled":{"payload":["` + strings.Repeat("x", maxBuffered+3*bufferSize) + `\"}\\"]}}`
	for _, file := range []string{short + "\n" + long + "\n" + short + "\n", "[" + short + "," + long + "," + short + "]"} {
		r := NewReader(strings.NewReader(file), Options{Format: JSON, MaxBytes: 2 * maxBuffered, IsExport: true})
		for _, want := range []string{short, long, short} {
			record, err := r.Next()
			if err != nil || string(record.JSON) != want {
				t.Fatalf("got %.50s, want %.50s: %v", record.JSON, want, err)
			}
		}
		if _, err := r.Next(); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	}
}
