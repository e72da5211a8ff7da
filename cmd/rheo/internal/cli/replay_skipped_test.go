package cli

import (
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

// deployTypes gives the group billing a filter, appends an event for each ID with the ID's first letter as its type, and
// returns the IDs that a consumer then gets.
func (s *shellOf) deployTypes(types, ids string) (handled string) {
	s.t.Helper()
	s.ok("stream", "create", "orders")
	create := []string{"group", "create", "orders", "billing", "--ordering", "partition"}
	for name := range strings.FieldsSeq(types) {
		create = append(create, "--type", name)
	}
	s.ok(create...)
	for id := range strings.FieldsSeq(ids) {
		s.stdin = `{"id":"` + id + `","type":"` + id[:1] + `"}`
		s.ok("append", "orders", "-", "--id", "id", "--type", "type")
	}
	s.stdin = ""
	var list []string
	for _, event := range events(s.t, s.ok("consume", "orders", "billing", "--drain", "--json")) {
		list = append(list, event.ID)
	}
	return strings.Join(list, " ")
}

func (s *shellOf) expectHandled(want string) {
	s.t.Helper()
	got := s.deployTypes("", "")
	if got != want {
		s.t.Errorf("the group has got %q, want %q", got, want)
	}
}

func TestReplaySkipped(t *testing.T) {
	t.Parallel()
	onAnyStore(t, func(s *shellOf) {
		s.deployTypes("a", "a1 b1")
		s.deployTypes("a b", "a2 b2")
		if strings.Contains(s.ok("group", "info", "orders", "billing"), "--skipped") {
			s.t.Error("group info warns about a new type")
		}
		s.deployTypes("a", "a3 b3")
		s.deployTypes("a b", "a4 b4")
		s.deployTypes("a", "b5 b6")
		s.deployTypes("a b", "b7")
		contains(s.t, s.ok("group", "info", "orders", "billing"), "skipped 2 events of type b", "replay orders billing --skipped")
		contains(s.t, s.ok("group", "info", "orders", "billing", "--json"), `"skipped_periods"`)

		r := s.run("replay", "orders", "billing", "--skipped")
		contains(s.t, r.stdout, "2 skipped events")
		contains(s.t, r.stderr, "There is another period", "skipped 1 event of type b")
		s.expectHandled("b5 b6")
		contains(s.t, s.ok("replay", "orders", "billing", "--skipped", "--json"), `"replayed":1`)
		s.expectHandled("b3")

		contains(s.t, s.run("replay", "orders", "billing", "--skipped").stderr, "The history has no period")
		s.expectHandled("")
		if strings.Contains(s.ok("group", "info", "orders", "billing"), "--skipped") {
			s.t.Error("group info still warns after the replay")
		}
		r = s.run("replay", "orders", "billing", "--skipped", "--type", "b")
		if r.code != exitUsage {
			s.t.Errorf("--skipped with --type: %+v", r)
		}
	})
}

func TestReplaySkippedAsksBeforeItRepeats(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.deployTypes("a b", "b1")
	s.deployTypes("a", "b2 b3")
	s.deployTypes("a b", "")
	s.ok("replay", "orders", "billing", "--id", "b2")
	s.expectHandled("b2")

	var text strings.Builder
	out := &sharedWriter{w: &text}
	a := &app{stdin: strings.NewReader("n\n"), stdout: out, stderr: out, stores: storeKinds, canAsk: true}
	code := a.run(t.Context(), s.args([]string{"replay", "orders", "billing", "--skipped"}))
	if code != exitFailed {
		t.Errorf("exit %d\n%s", code, &text)
	}
	contains(t, text.String(), "may repeat up to 1 event", "Go on?")
	s.expectHandled("")

	contains(t, s.run("replay", "orders", "billing", "--skipped").stderr, "may have handled 1 of them")
	s.expectHandled("b2 b3")
}

func TestReplaySkippedGuessesNothing(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	s.deployTypes("a b c", "b1")
	s.deployTypes("a b", "c1")
	s.deployTypes("a b c", "")
	s.narrowAsOldRelease(`["a","c"]`)
	s.deployTypes("", "b2")
	s.deployTypes("a b c", "")

	r := s.run("replay", "orders", "billing", "--skipped")
	contains(t, r.stderr, "The history lacks where that began or ended", "replay orders billing --type b --since TIME", "add --confirm")
	s.expectHandled("")
	s.ok("replay", "orders", "billing", "--skipped", "--confirm")
	s.expectHandled("c1")

	r = s.run("replay", "orders", "billing", "--skipped", "--confirm")
	if r.code != exitFailed {
		t.Errorf("without a recorded period: %+v", r)
	}
	s.expectHandled("")
}

// narrowAsOldRelease replaces the filter's types without touching the history.
func (s *shellOf) narrowAsOldRelease(types string) {
	s.t.Helper()
	rewrite := func(document string) string {
		return strings.Replace(document, `"types":["a","b","c"]`, `"types":`+types, 1)
	}
	a := &app{stdout: &sharedWriter{w: s.t.Output()}, stderr: &sharedWriter{w: s.t.Output()}, stores: storeKinds, storeFlag: s.store}
	err := a.withStore(s.t.Context(), func(c *connection) error {
		return c.store.EnsureGroup(changes.WithRewrite(s.t.Context(), rewrite), "orders", "billing", rheo.GroupConfig{}, []int64{0})
	})
	if err != nil {
		s.t.Fatal(err)
	}
}
