package storetest

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// These cases cover changes to stream and group settings: which revision wins when processes start together, and that a
// release preserves settings that it doesn't know.

var recordsChanges = ability{"RecordsChanges", func(s *subject) bool { return s.store.Capabilities().RecordsChanges }}

func settingsCases() []testCase {
	return []testCase{
		{name: "a revision of a stream is applied once", run: streamRevisionAppliesOnce},
		{name: "the store lets no program without a revision shorten the retention", needs: []ability{recordsChanges}, run: restartKeepsRetention},
		{name: "a revision of a group is applied once", run: groupRevisionAppliesOnce},
		{name: "the store records who has set the filter, so a program gets only what it or an operator has asked for", needs: []ability{recordsChanges}, run: ownFilterApplies},
		{name: "the store lets a program add types with any revision, and remove none", needs: []ability{recordsChanges}, run: typesOnlyGrow},
		{name: "the store brings back a type that an operator has removed only for a higher revision, or none", needs: []ability{recordsChanges}, run: removedTypeStaysOut},
		{name: "the store keeps every type if programs with different handlers start together", needs: []ability{recordsChanges}, run: typesAreUnited},
		{name: "the store records a removed type, which then does not block its key", needs: []ability{recordsChanges}, run: removedTypeIsSkipped},
		{name: "the store lets a consumer remove a first filter, but not an operator's", needs: []ability{recordsChanges}, run: firstFilterIsLifted},
		{name: "an old process leaves a new type to a running process that asks for it", needs: []ability{recordsChanges, heartbeatKeeper}, run: afterOldHeartbeats(newTypeIsLeftToCanary)},
		{name: "the highest revision wins if processes start together", run: highestRevisionWins},
		{name: "the store keeps the settings of a later release", needs: []ability{recordsChanges}, run: unknownSettingsStay},
		{name: "the store turns StrictOrder off if an earlier release limits the attempts", needs: []ability{recordsChanges}, run: strictOrderYieldsToEarlierRelease},
		{name: "the store keeps the last change", needs: []ability{recordsChanges}, run: lastChangeIsKept},
		{name: "the store tells one process of each change", needs: []ability{recordsChanges}, run: eachChangeIsLoggedOnce},
		{name: "the store says whether consumers run", needs: []ability{recordsChanges}, run: consumersAreKnown},
	}
}

func (s *subject) ensureStream(c rheo.StreamConfig) {
	s.Helper()
	_, err := newClient(s.store).EnsureStream(s.Context(), s.stream.Name(), &c)
	s.noError(err)
}

func streamRevisionAppliesOnce(s *subject) {
	s.createStream(1)
	for _, step := range []struct {
		what         string
		wanted, want rheo.StreamConfig
	}{
		{"the first deploy", rheo.StreamConfig{MaxEvents: 10, Revision: 1}, rheo.StreamConfig{MaxEvents: 10, Revision: 1}},
		{"the second deploy", rheo.StreamConfig{MaxEvents: 20, Revision: 2}, rheo.StreamConfig{MaxEvents: 20, Revision: 2}},
		{"an old process", rheo.StreamConfig{MaxEvents: 10, Revision: 1}, rheo.StreamConfig{MaxEvents: 20, Revision: 2}},
		{"an operator", rheo.StreamConfig{MaxEvents: 99}, rheo.StreamConfig{MaxEvents: 99, Revision: 2}},
		{"a restart", rheo.StreamConfig{MaxEvents: 20, Revision: 2}, rheo.StreamConfig{MaxEvents: 99, Revision: 2}},
		{"the third deploy", rheo.StreamConfig{MaxEvents: 20, Revision: 3}, rheo.StreamConfig{MaxEvents: 20, Revision: 3}},
	} {
		s.ensureStream(step.wanted)
		step.want.Partitions = 1
		equal(s, "configuration after "+step.what, s.streamInfo().Config, step.want)
	}
}

func restartKeepsRetention(s *subject) {
	s.createStream(1)
	limits := func(n int) rheo.StreamConfig {
		hours := time.Duration(n) * time.Hour
		return rheo.StreamConfig{MaxAge: hours, MaxEvents: int64(n), AbandonedAfter: hours}
	}
	program := newClient(s.store)
	operator := newOperator(s.store)
	for _, step := range []struct {
		what                   string
		caller                 *rheo.Client
		wanted, revision, want int
	}{
		{"a start without limits", program, -1, 0, 0},
		{"the first limits", program, 7, 0, 7},
		{"a deploy that raises them", program, 30, 0, 30},
		{"a rollback", program, 7, 0, 30},
		{"an operator who lowers them", operator, 5, 0, 5},
		{"a restart", program, 7, 0, 7},
		{"an operator who removes them", operator, -1, 0, 0},
		{"a restart", program, 7, 0, 0},
		{"a revision", program, 7, 1, 7},
		{"a revision that lowers them", program, 3, 2, 3},
		{"a deploy that raises them without a revision", program, 9, 0, 9},
		{"a deploy that removes them", program, -1, 0, 0},
		{"a rollback", program, 9, 0, 0},
	} {
		wanted := limits(step.wanted)
		wanted.Revision = step.revision
		_, err := step.caller.EnsureStream(s.Context(), s.stream.Name(), &wanted)
		s.noError(err)
		got := s.streamInfo().Config
		got.Partitions = 0
		got.Revision = 0
		equal(s, "configuration after "+step.what, got, limits(step.want))
	}
}

func groupRevisionAppliesOnce(s *subject) {
	s.createStream(1)
	old := rheo.GroupConfig{Ordering: rheo.OrderingNone, Filter: rheo.Filter{Types: []string{"placed"}}, Revision: 1}
	current := rheo.GroupConfig{MaxAttempts: 5, Filter: rheo.Filter{Types: []string{"placed", "refunded"}}, Revision: 2}
	s.createGroup("g", old)
	s.createGroup("g", current)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 50}) // an operator's change, which has no revision
	want := s.groupInfo("g").Config
	equal(s, "max attempts", want.MaxAttempts, 50)
	equal(s, "revision", want.Revision, 2)

	s.createGroup("g", current)
	s.createGroup("g", old)
	old.Ordering = rheo.OrderingKey // no conflict, because the old revision is ignored
	s.createGroup("g", old)
	equalConfig(s, "configuration after restarts", s.groupInfo("g").Config, want)
	s.appendEvents(rheo.Event{ID: "refund", Type: "refunded"})
	equalList(s, "events", s.finishAll("g"), []string{"refund"})
}

// startTogether simulates one process per revision, all ensuring the stream and group "g" at once, and returns their
// log. Each process derives its settings from its revision.
func (s *subject) startTogether(revisions ...int) string {
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	s.runTogether(len(revisions), func(i int) error {
		revision := revisions[i]
		client := rheo.New(s.store, &rheo.Options{Logger: logger})
		stream, err := client.EnsureStream(s.Context(), s.stream.Name(), &rheo.StreamConfig{MaxEvents: int64(100 * revision), Revision: revision})
		if err != nil {
			return err
		}
		_, err = stream.EnsureGroup(s.Context(), "g", &rheo.GroupConfig{MaxAttempts: revision, Revision: revision})
		return err
	})
	return log.String()
}

func highestRevisionWins(s *subject) {
	s.createStream(1)
	s.startTogether(1, 2, 3, 8, 4, 5, 6, 7)
	equal(s, "the stream", s.streamInfo().Config, rheo.StreamConfig{Partitions: 1, MaxEvents: 800, Revision: 8})
	group := s.groupInfo("g").Config
	equal(s, "revision of the group", group.Revision, 8)
	equal(s, "max attempts", group.MaxAttempts, 8)
}

func eachChangeIsLoggedOnce(s *subject) {
	s.createStream(1)
	s.startTogether(1)
	log := s.startTogether(2, 2, 2, 2, 2, 2)
	equal(s, "changes of the stream in\n"+log, strings.Count(log, "setting=MaxEvents old=100 new=200"), 1)
	equal(s, "changes of the group in\n"+log, strings.Count(log, "setting=MaxAttempts old=1 new=2"), 1)
	equal(s, "the log of starts that change nothing", s.startTogether(2, 2), "")
}

func lastChangeIsKept(s *subject) {
	s.createStream(1, "g")
	equal(s, "last change of a new stream", s.streamInfo().LastChange, nil)
	equal(s, "last change of a new group", s.groupInfo("g").LastChange, nil)
	for _, process := range []string{"deploy", "restart"} {
		client := rheo.New(s.store, &rheo.Options{ProcessName: process, Logger: slog.New(slog.DiscardHandler)})
		stream, err := client.EnsureStream(s.Context(), s.stream.Name(), &rheo.StreamConfig{MaxAge: 48 * time.Hour})
		s.noError(err)
		group, err := stream.EnsureGroup(s.Context(), "g", &rheo.GroupConfig{MaxAttempts: 3})
		s.noError(err)
		s.noError(group.Pause(s.Context(), process, time.Time{}))
	}
	if durable.has(s) && s.config.Reopen != nil {
		s.reopenStore()
	}
	describe := func(c *rheo.ConfigChange) string {
		if c == nil || c.Time.IsZero() {
			s.Fatalf("the last change is %+v", c)
		}
		return fmt.Sprint(c.Process, c.Settings)
	}
	equal(s, "last change of the stream", describe(s.streamInfo().LastChange), "deploy[MaxAge from none to 2d]")
	equal(s, "last change of the group", describe(s.groupInfo("g").LastChange), "deploy[MaxAttempts from 25 to 3]")
}

// rewriteDocuments edits the stored JSON settings of the stream and of group "g".
func (s *subject) rewriteDocuments(rewrite func(document string) string) {
	s.Helper()
	ctx := changes.WithRewrite(s.Context(), rewrite)
	s.noError(s.store.EnsureStream(ctx, s.stream.Name(), rheo.StreamConfig{}))
	s.noError(s.store.EnsureGroup(ctx, s.stream.Name(), "g", rheo.GroupConfig{}, []int64{0}))
}

func unknownSettingsStay(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed"}}})
	const limit = "12345678901234567890" // more digits than a float64 has
	s.rewriteDocuments(func(document string) string {
		document = strings.Replace(document, `"types"`, `"in_filter":true,"types"`, 1)
		return strings.Replace(document, "{", `{"future":{"limit":`+limit+`},`, 1)
	})
	group := s.stream.Group("g")
	check := func(step string, err error) {
		s.noError(err)
		var documents string
		s.rewriteDocuments(func(document string) string {
			documents += document
			return document
		})
		if strings.Count(documents, limit) != 2 || !strings.Contains(documents, "in_filter") {
			s.Fatalf("after %s, unknown settings are missing in %s", step, documents)
		}
	}
	ctx := s.Context()
	s.ensureStream(rheo.StreamConfig{})
	s.createGroup("g", rheo.GroupConfig{})
	check("a start", nil)
	s.ensureStream(rheo.StreamConfig{MaxEvents: 5})
	s.createGroup("g", rheo.GroupConfig{MaxPerKey: 2, Filter: rheo.Filter{Keys: []string{"ann"}}})
	check("a change", nil)
	check("Pause", group.Pause(ctx, "for a test", time.Time{}))
	check("Resume", group.Resume(ctx))
	check("SetOrdering", group.SetOrdering(ctx, rheo.OrderingKey))
	s.clock.Advance(time.Second)
	check("KeepAlive", s.store.KeepAlive(ctx, []store.GroupName{{Stream: s.stream.Name(), Group: "g"}}))
	equalConfig(s, "configuration", s.groupInfo("g").Config, rheo.GroupConfig{
		Ordering: rheo.OrderingKey, MaxAttempts: 25, MinRetryDelay: time.Second, MaxRetryDelay: time.Hour, Filter: rheo.Filter{Keys: []string{"ann"}},
	})
}

func consumersAreKnown(s *subject) {
	s.createStream(1, "g")
	s.clock.Advance(time.Second)
	equal(s, "a new group has consumers", s.groupInfo("g").HasConsumers, false)
	s.noError(s.store.KeepAlive(s.Context(), []store.GroupName{{Stream: s.stream.Name(), Group: "g"}}))
	s.clock.Advance(time.Minute)
	equal(s, "a minute after a report, the group has consumers", s.groupInfo("g").HasConsumers, true)
	s.clock.Advance(2 * time.Minute)
	equal(s, "three minutes after it, the group has consumers", s.groupInfo("g").HasConsumers, false)
}

// expectTypes starts a program with the given types and revision, and checks the stored types afterwards.
func (s *subject) expectTypes(what, types string, revision int, want string) {
	s.Helper()
	s.ensureTypes(rheo.GroupConfig{MaxAttempts: revision, Revision: revision}, strings.Fields(types)...)
	equalList(s, "the filter after "+what, s.groupInfo("g").Config.Filter.Types, strings.Fields(want))
}

func typesOnlyGrow(s *subject) {
	s.createStream(1)
	s.expectTypes("the first deploy", "a", 0, "a")
	s.expectTypes("a canary", "a b", 0, "a b")
	s.expectTypes("a rollback", "a", 0, "a b")
	s.expectTypes("the first revision", "a", 2, "a b")
	s.expectTypes("a deploy that forgets the revision", "a c", 2, "a b c")
	s.expectTypes("a deploy that removes handlers", "d", 3, "a b c d")
	s.expectTypes("a new handler after that was reverted", "a e", 1, "a b c d e")
	equal(s, "max attempts", s.groupInfo("g").Config.MaxAttempts, 3)

	s.createGroup("g", rheo.GroupConfig{Filter: rheo.FilterFor(), Revision: 3})
	equalList(s, "the filter after a catch-all handler", s.groupInfo("g").Config.Filter.Types, nil)
	s.expectTypes("a restart without that handler", "a", 3, "")
	s.expectTypes("a deploy without that handler", "a", 4, "a b c d e")
	s.appendTyped("b1 e1 z1")
	equalList(s, "events", s.finishAll("g"), []string{"b1", "e1"})
}

func removedTypeStaysOut(s *subject) {
	s.createStream(1)
	s.expectTypes("the first deploy", "a b c", 2, "a b c")
	s.setTypes("a")
	s.expectTypes("a restart", "a b c", 2, "a")
	s.setGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	s.expectTypes("another change by the operator, and a restart", "a b c", 2, "a")
	s.expectTypes("a new handler", "a b c d", 2, "a d")
	equal(s, "max attempts beside a wider filter", s.groupInfo("g").Config.MaxAttempts, 7)
	s.expectTypes("a higher revision", "a b d", 3, "a b d")
	s.expectTypes("a restart from before that deploy", "a b c", 2, "a b d")
	s.appendTyped("b1 c1 d1")
	equalList(s, "events", s.finishAll("g"), []string{"b1", "d1"})
	s.expectTypes("a program without a revision", "c", 0, "a b c d")
}

func typesAreUnited(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"a"}}, Revision: 2})
	added := strings.Fields("b c d e")
	s.runTogether(len(added), func(i int) error {
		config := &rheo.GroupConfig{Filter: rheo.Filter{Types: added[i : i+1]}, Revision: 2}
		_, err := newClient(s.store).Stream(s.stream.Name()).EnsureGroup(s.Context(), "g", config)
		return err
	})
	equalList(s, "the filter", s.groupInfo("g").Config.Filter.Types, strings.Fields("a b c d e"))
	s.appendEvents(rheo.Event{ID: "added", Type: "e"}, rheo.Event{ID: "other", Type: "f"})
	equalList(s, "events", s.finishAll("g"), []string{"added"})
}
