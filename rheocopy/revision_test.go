package rheocopy_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
)

// The copy has the revisions, and also what an operator has changed between two runs.
func TestCopyHasRevisions(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from, to := newSource(t, rheo.StreamConfig{MaxEvents: 10, Revision: 3}), newWorld()
	from.appendKeys(ctx, "alice")
	must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{MaxAttempts: 5, Revision: 4}))
	must(rheocopy.Copy(ctx, from, to, "s", nil))
	check(from.EnsureStream(ctx, "s", rheo.StreamConfig{MaxEvents: 20}))
	must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{MaxAttempts: 6}))
	must(rheocopy.Copy(ctx, from, to, "s", nil))
	if got := must(to.stream.Info(ctx)).Config; got.MaxEvents != 20 || got.Revision != 3 {
		t.Errorf("the stream has %+v", got)
	}
	if got := must(to.stream.Group("g").Info(ctx)).Config; got.MaxAttempts != 6 || got.Revision != 4 {
		t.Errorf("the group has %+v", got)
	}
}

func TestCopyHasStrictOrder(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from, to := newSource(t, rheo.StreamConfig{}), newWorld()
	from.appendKeys(ctx, "alice")
	must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true}))
	must(rheocopy.Copy(ctx, from, to, "s", nil))
	if got := must(to.stream.Group("g").Info(ctx)).Config; !got.StrictOrder || got.MaxAttempts != -1 {
		t.Errorf("the group has %+v", got)
	}
}

// Otherwise a redrive in the copy would recommend a replay that the inbox skips.
func TestCopyKnowsThatAGroupUsesAnInbox(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from, to := newSource(t, rheo.StreamConfig{}), newWorld()
	must(from.stream.EnsureGroup(ctx, "inbox", nil))
	must(from.stream.EnsureGroup(ctx, "plain", nil))
	check(from.ChangeHistory(ctx, "s", "inbox", store.HistoryChange{UsesInbox: true}))
	must(rheocopy.Copy(ctx, from, to, "s", nil))
	for name, want := range map[string]bool{"inbox": true, "plain": false} {
		if got := must(to.stream.Group(name).Info(ctx)).History.UsesInbox; got != want {
			t.Errorf("UsesInbox of the group %s is %v", name, got)
		}
	}
}

func TestCopyKeepsOrderingAndWhetherItWasChosen(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config    rheo.GroupConfig
		want      rheo.Ordering
		isDefault bool
	}{
		"default":                 {rheo.GroupConfig{}, rheo.OrderingKey, true},
		"default with a revision": {rheo.GroupConfig{MaxAttempts: 5, Revision: 2}, rheo.OrderingKey, true},
		"key":                     {rheo.GroupConfig{Ordering: rheo.OrderingKey}, rheo.OrderingKey, false},
		"partition":               {rheo.GroupConfig{Ordering: rheo.OrderingPartition}, rheo.OrderingPartition, false},
		"none":                    {rheo.GroupConfig{Ordering: rheo.OrderingNone}, rheo.OrderingNone, false},
		"MaxPerKey":               {rheo.GroupConfig{MaxPerKey: 2}, rheo.OrderingNone, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			from, to := newSource(t, rheo.StreamConfig{}), newWorld()
			from.appendKeys(ctx, "alice", "alice")
			source := must(from.stream.EnsureGroup(ctx, "g", &c.config))
			copyAndExpect := func(want rheo.Ordering, isDefault bool) {
				t.Helper()
				must(rheocopy.Copy(ctx, from, to, "s", nil))
				got := must(to.stream.Group("g").Info(ctx))
				if got.Config.Ordering != want || got.HasDefaultOrdering != isDefault {
					t.Errorf("the ordering is %q, by default: %v; want %q, %v", got.Config.Ordering, got.HasDefaultOrdering, want, isDefault)
				}
			}
			copyAndExpect(c.want, c.isDefault)
			check(source.SetOrdering(ctx, rheo.OrderingKey))
			copyAndExpect(rheo.OrderingKey, false)
		})
	}
}

func TestCopyLowersTheLimitsOfTheTarget(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	high := rheo.StreamConfig{Partitions: 1, MaxAge: 9 * time.Hour, MaxEvents: 90, AbandonedAfter: 9 * time.Hour}
	low := rheo.StreamConfig{Partitions: 1, MaxAge: time.Hour, MaxEvents: 10, AbandonedAfter: time.Hour}
	from, to := newSource(t, high), newWorld()
	from.appendKeys(ctx, "alice")
	operator := rheo.New(from, &rheo.Options{IsOperator: true})
	for _, want := range []rheo.StreamConfig{high, low} {
		must(operator.EnsureStream(ctx, "s", &want))
		must(rheocopy.Copy(ctx, from, to, "s", nil))
		if got := must(to.stream.Info(ctx)).Config; got != want {
			t.Errorf("the target has %+v, want %+v", got, want)
		}
	}
}
