package settings

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

func TestHistoryForgetsTheOldestFilters(t *testing.T) {
	t.Parallel()
	const deploys = 30
	name := func(i int64) string { return fmt.Sprint(strings.Repeat("x", 500), i) }
	var g Group
	for i := int64(1); i <= deploys; i++ {
		var err error
		g, err = ChangeHistory(store.HistoryChange{Skipped: map[int]store.Span{0: {First: 1, Last: i}}, Filter: name(i)})(g)
		if err != nil {
			t.Fatal(err)
		}
	}
	skips := changes.ListSkips(&g.History)
	kept := int64(len(skips) - 1)
	if len(g.Document()) > 5000 || skips[name(deploys)] == nil || skips[changes.AnyEvent][0].Last != deploys-kept {
		t.Errorf("the document is %s", g.Document())
	}
}

// An earlier release widens the skipped span, and keeps the causes as an unknown field.
func TestSkipsOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	g, err := DecodeGroup(`{"history":{"skipped":{"0":{"first":1,"last":9}},"skipped_by":{"{}":{"0":{"first":1,"last":5}}}}}`)
	if err != nil {
		t.Fatal(err)
	}
	skips := changes.ListSkips(&g.History)
	if len(skips) != 1 || !maps.Equal(skips[changes.AnyEvent], g.History.Skipped) {
		t.Errorf("the skips are %v", skips)
	}
}
