package rheocopy_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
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
