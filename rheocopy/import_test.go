package rheocopy_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
)

func TestGroupsStayPausedWhileAnImportHasLeftEmptyEvents(t *testing.T) {
	ctx := t.Context()
	to := newSource(t, rheo.StreamConfig{Partitions: 1})
	group := must(to.stream.EnsureGroup(ctx, "g", nil))
	isPaused := func() bool { return must(group.Info(ctx)).Paused != "" }
	twoPages := func(yield func([]byte, error) bool) {
		for i := range 1001 {
			if !yield(fmt.Appendf(nil, `{"erased":{"id":"e%d","partitions":1}}`, i), nil) {
				return
			}
		}
		if len(to.listKeys(ctx)) > 0 && !isPaused() {
			t.Error("the group can get an empty event between the pages")
		}
	}
	_, err := rheocopy.Import(ctx, &dyingStore{Store: to.Store, left: 3}, "s", twoPages, nil) // the second erasure fails
	if !errors.Is(err, errKilled) || len(to.listKeys(ctx)) == 0 || !isPaused() {
		t.Fatalf("the import has returned %v and left %v; paused: %v", err, to.listKeys(ctx), isPaused())
	}
	must(rheocopy.Import(ctx, to, "s", twoPages, nil))
	if len(to.listKeys(ctx)) > 0 || isPaused() {
		t.Errorf("the second import has left %v; paused: %v", to.listKeys(ctx), isPaused())
	}
}
