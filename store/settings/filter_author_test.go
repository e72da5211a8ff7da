package settings

import (
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

func TestWhoHasSetTheFilter(t *testing.T) {
	t.Parallel()
	const unaware = "" // a process that keeps the record of the author as an unknown field
	g, err := NewGroup(t.Context(), rheo.GroupConfig{})
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		caller, types string
		revision      int
		want          string
	}{
		{changes.Program, "a", 0, changes.Program},
		{changes.Operator, "", 0, changes.Program},
		{unaware, "a", 0, changes.Program},
		{unaware, "a b", 0, ""},
		{changes.Program, "a b", 0, ""},
		{changes.Program, "b a", 1, changes.Program},
		{changes.Operator, "", 0, changes.Program},
		{unaware, "a d", 2, changes.Program},
		{changes.Operator, "d a", 0, changes.Operator},
		{changes.Program, "a d", 0, changes.Operator},
		{changes.Program, "a", 2, changes.Operator},
		{changes.Program, "", 3, changes.Operator},
		{unaware, "", 0, changes.Operator},
		{changes.Program, "a", 0, changes.Program},
	} {
		trace := &changes.Trace[rheo.GroupConfig]{Author: changes.Author{Time: time.Unix(int64(i), 0)}}
		wanted := rheo.GroupConfig{Revision: step.revision, MaxAttempts: i + 1}
		if step.types != "" {
			wanted.Filter.Types = strings.Fields(step.types)
		}
		before := g.filterAuthor
		g, err = EnsureGroup(changes.WithRole(trace.AddTo(t.Context()), step.caller), wanted)(g)
		if step.caller == unaware {
			g.filterAuthor = before
		}
		if err != nil || g.filterRole() != step.want {
			t.Fatalf("step %d, %+v: got %q, %v", i, step, g.filterRole(), err)
		}
	}
}
