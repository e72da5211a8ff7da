package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/records"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestAppendedFields(t *testing.T) {
	t.Parallel()
	onEach(t, checkAppendedFields)
}

func checkAppendedFields(s *shellOf) {
	t := s.t
	quakes := s.appendFeed()
	found := events(t, s.ok("query", "quakes", "--json"))
	if len(found) != len(quakes) {
		t.Fatalf("read %d events, want %d", len(found), len(quakes))
	}
	byID := make(map[string]map[string]any)
	for _, quake := range quakes {
		byID[quake["id"].(string)] = quake
	}
	next := map[int]int64{}
	for _, e := range found {
		next[e.Partition]++
		p := byID[e.ID]["properties"].(map[string]any)
		if e.Stream != "quakes" || e.Key != p["net"] || e.Type != p["type"] || e.Sequence != next[e.Partition] ||
			e.Timestamp.UnixMilli() != int64(p["time"].(float64)) {
			t.Fatalf("%+v, appended from %v", e, byID[e.ID])
		}
	}
	after := "sequence > " + strconv.FormatInt(next[2]-3, 10)
	last := events(t, s.ok("query", "quakes", "--where", "partition = 2", "--where", after, "--limit", "2", "--json"))
	if len(last) != 2 || last[0].Partition != 2 || last[0].Sequence != next[2]-2 {
		t.Errorf("query --where 'partition = 2' --where '%s' --limit 2: %+v", after, last)
	}
}

func TestAppendPaths(t *testing.T) {
	t.Parallel()
	onEach(t, checkAppendPaths)
}

func checkAppendPaths(s *shellOf) {
	t := s.t
	s.ok("stream", "create", "n", "--partitions", "4")
	s.stdin = "\xef\xbb\xbf{\"a.b\":{\"id\":1}}\r\n\n  {\"a.b\":{\"id\":2}}  \n{\"a.b\":{\"id\":1}}"
	contains(t, s.ok("append", "n", "-", "--id", `a\.b.id`, "--partition", "3", "--batch-size", "2"), "appended 2 events to stream n; 1 were there already")
	var got []string
	for _, e := range events(t, s.ok("query", "n", "--json")) {
		got = append(got, strconv.Itoa(e.Partition), e.ID, string(e.Payload))
	}
	if want := []string{"3", "1", `{"a.b":{"id":1}}`, "3", "2", `{"a.b":{"id":2}}`}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestAppendFromRegularStdin checks that a redirected file is checked before the first append, too.
func TestAppendFromRegularStdin(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	file, err := os.Open(writeFile(t, "x", "1\n2\n{\n"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var stderr strings.Builder
	code := Run(t.Context(), s.args([]string{"append", "n", "--batch-size", "1"}), file, &strings.Builder{}, &stderr)
	if code != exitFailed {
		t.Errorf("exit %d", code)
	}
	contains(t, stderr.String(), "<stdin>:3: this is not valid JSON", "nothing was appended")
	if left := s.ok("query", "n", "--json"); left != "" {
		t.Errorf("in the stream: %s", left)
	}
}

func TestPayloadsComeBack(t *testing.T) {
	t.Parallel()
	onEach(t, checkPayloads)
}

func checkPayloads(s *shellOf) {
	t := s.t
	s.ok("stream", "create", "n")
	s.stdin = `{"a":"<&>\u2028ü","n":9223372036854775807,"d":0.10,"x":[null,true,{}]}` + "\n"
	s.ok("append", "n")
	var got, want any
	if err := json.Unmarshal(events(t, s.ok("query", "n", "--json"))[0].Payload, &got); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(s.stdin), &want); err != nil {
		t.Fatal(err)
	}
	if a, b := mustJSON(t, got), mustJSON(t, want); a != b {
		t.Errorf("got %s, want %s", a, b)
	}
	contains(t, s.ok("query", "n", "--json"), "9223372036854775807", "<&>")
}

func mustJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestBatchWait checks that events from a pipe are appended before their batch is full, and that a Ctrl-C does not wait for more.
func TestBatchWait(t *testing.T) {
	t.Parallel()
	s := memstore.New(nil)
	stream, err := rheo.New(s, nil).EnsureStream(t.Context(), "n", nil)
	if err != nil {
		t.Fatal(err)
	}
	pipe, writer := io.Pipe()
	ap := (&app{stderr: t.Output()}).newAppender(s, "n")
	done := make(chan error)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	go func() { done <- ap.appendLines(ctx, &input{name: "pipe", reader: pipe}) }()
	for n := range int64(3) {
		if _, err := io.WriteString(writer, "1\n"); err != nil {
			t.Fatal(err)
		}
		await.Within(t, patience, "the event is in the stream", func() bool {
			info, err := stream.Info(t.Context())
			return err == nil && info.Events == n+1
		})
	}
	interrupt()
	if err := <-done; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "everything up to line 3 is in the stream (3 events)") {
		t.Error(err)
	}
	writer.Close()
}

// lines812 is a feed whose line 812 is bad.
func lines812(bad string) string {
	var b strings.Builder
	for n := 1; n <= 1000; n++ {
		if n == 812 {
			b.WriteString(bad + "\n")
		} else {
			fmt.Fprintf(&b, `{"id":"e%d","k":"k%d"}`+"\n", n, n%7)
		}
	}
	return b.String()
}

func TestBadLine(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ bad, want string }{
		"invalid":   {`{"id":"e812"`, "this is not valid JSON: the value never ends"},
		"no id":     {`{"k":"x"}`, "there is nothing at --id id"},
		"long id":   {`{"id":"` + strings.Repeat("x", 256) + `"}`, "id has 256 bytes, must have 1 to 255"},
		"too large": {`{"id":"x","p":"` + strings.Repeat("x", maxPayload) + `"}`, "the limit is 1048576"},
		"endless":   {`"` + strings.Repeat("x", maxLine) + `"`, "the line has more than"},
		"utf-8":     {"{\"id\":\"a\xff\"}", "UTF-8"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShell(t)
			s.ok("stream", "create", "n", "--partitions", "4")
			file := writeFile(t, "feed.ndjson", lines812(test.bad))
			r := s.run("append", "n", file, "--id", "id", "--key", "k")
			if r.code != exitFailed || r.stdout != "" {
				t.Errorf("exit %d: %s", r.code, r.stdout)
			}
			contains(t, r.stderr, file+":812: ", test.want, "nothing was appended")
			if left := s.ok("query", "n", "--json"); left != "" {
				t.Errorf("in the stream: %.300s", left)
			}
		})
	}
}

// TestBadLineInPipe checks that the events before the wrong line are in the stream, and that the corrected input adds the others.
func TestBadLineInPipe(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n", "--partitions", "4")
	s.stdin = lines812("{")
	r := s.run("append", "n", "--id", "id")
	if r.code != exitFailed {
		t.Errorf("exit %d", r.code)
	}
	contains(t, r.stderr, "<stdin>:812: this is not valid JSON", "everything up to line 811 is in the stream (811 events)", "append all lines again")
	if got := len(events(t, s.ok("query", "n", "--json"))); got != 811 {
		t.Errorf("%d events", got)
	}
	s.stdin = lines812(`{"id":"e812"}`)
	contains(t, s.ok("append", "n", "--id", "id"), "appended 189 events to stream n; 811 were there already")

	s.stdin = "1\n2\n{"
	contains(t, s.run("append", "n").stderr, "continue with line 3", "without --id")
}

func TestStreamInput(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	var stderr bytes.Buffer
	broken := io.MultiReader(strings.NewReader("1\n2\n"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if code := Run(t.Context(), s.args([]string{"append", "n"}), broken, io.Discard, &stderr); code != exitFailed {
		t.Errorf("exit %d", code)
	}
	contains(t, stderr.String(), "<stdin>:3: unexpected EOF", "everything up to line 2 is in the stream")
}

// TestDescribeProgress checks what append says after a failure, and how to continue.
func TestDescribeProgress(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		read, stored int64
		hasIDs       bool
		failure      error
		want         string
	}{
		{0, 0, true, rheo.ErrUnavailable, "nothing was appended"},
		{0, 0, true, rheo.ErrAmbiguous, "some events of the lines that failed may be in the stream; you can append all lines again, because they have IDs"},
		{0, 3, false, rheo.ErrUnavailable, "some events of the lines that failed may be in the stream; without --id, repeating a line may append it again"},
		{1, 1, false, rheo.ErrUnavailable, "everything up to line 7 is in the stream (1 event); continue with line 8 (without --id, repeating a line appends it again)"},
		{5, 5, true, nil, "everything up to line 7 is in the stream (5 events); you can append all lines again, because they have IDs"},
	} {
		ap := (&app{stderr: t.Output()}).newAppender(memstore.New(nil), "n")
		ap.read, ap.last = test.read, records.Place{Line: 7}
		ap.counter.appended.Store(test.stored)
		if test.hasIDs {
			ap.paths.id = path{"id"}
		}
		if got := ap.describeProgress(test.failure); got != test.want {
			t.Errorf("%+v: %s", test, got)
		}
	}
}

// fullDisk is a store that has room for a few appends.
type fullDisk struct {
	rheo.Store
	room atomic.Int64
}

func (f *fullDisk) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	if f.room.Add(-1) < 0 {
		return nil, 0, fmt.Errorf("%w: cannot write to the disk: %w", rheo.ErrUnavailable, syscall.ENOSPC)
	}
	return f.Store.Append(ctx, r, events)
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	disk := &fullDisk{Store: memstore.New(nil)}
	run := func(args ...string) (code int, stdout, stderr string) {
		var out, errs strings.Builder
		a := &app{
			stdin: strings.NewReader(""), stdout: &out, stderr: &errs, exit: os.Exit,
			stores: map[string]storeKind{"full": {open: func(context.Context, request) (rheo.Store, func() error, error) {
				return disk, func() error { return nil }, nil // the next command uses it again
			}}},
		}
		return a.run(t.Context(), append([]string{"--store", "full:"}, args...)), out.String(), errs.String()
	}
	file, _ := feed(t)
	run("stream", "create", "quakes", "--partitions", "4")
	disk.room.Store(8)
	code, stdout, stderr := run(appendQuakes(file)...)
	if code != exitFailed || stdout != "" {
		t.Errorf("exit %d: %s", code, stdout)
	}
	// A machine under load sends smaller batches.
	where := regexp.MustCompile(regexp.QuoteMeta(file) + `:(\d+)-\d+: store unavailable: cannot write to the disk: no space left on device`).FindStringSubmatch(stderr)
	if where == nil {
		t.Fatal(stderr)
	}
	line, _ := strconv.Atoi(where[1])
	contains(t, stderr, fmt.Sprintf("everything up to line %d is in the stream (%s)", line-1, countOf(line-1, "event")), "append all lines again")
	disk.room.Store(1707)
	want := fmt.Sprintf("appended %s events to stream quakes; %d were there already\n", formatNumber(int64(1707-line+1)), line-1)
	if _, stdout, _ := run(appendQuakes(file)...); line < 8 || stdout != want {
		t.Errorf("got %s, want %s", stdout, want)
	}
}
