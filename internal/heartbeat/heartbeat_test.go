package heartbeat

import (
	"context"
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/store"
)

// lastRecord is a store for one process.
type lastRecord struct {
	heartbeat store.Heartbeat
	saves     int
}

func (l *lastRecord) SaveHeartbeat(_ context.Context, _ int64, value string) error {
	l.heartbeat = store.Heartbeat{SavedAt: time.Now(), Value: value}
	l.saves++
	return nil
}

func (l *lastRecord) Heartbeats(context.Context) ([]store.Heartbeat, time.Time, error) {
	return []store.Heartbeat{l.heartbeat}, time.Now(), nil
}

func (l *lastRecord) describe(groups ...store.GroupName) []Group {
	return Describe(groups, []store.Heartbeat{l.heartbeat, {Value: "not JSON"}}, time.Now())
}

func TestOneRecordHasThousandsOfGroups(t *testing.T) {
	for groups, wantListed := range map[int]int{7000: 7000, 9000: 7400} {
		running := make(map[store.GroupName]Work)
		var names []store.GroupName
		for i := range groups {
			name := store.GroupName{Stream: fmt.Sprint(strings.Repeat("tenant", 30), i), Group: "mail"}
			names = append(names, name)
			running[name] = Work{Concurrency: 1 + i%3}
		}
		var keeper lastRecord
		w := NewWriter(&keeper, "pod", func() map[store.GroupName]Work { return running })
		for range 2 {
			if err := w.SaveChanges(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		listed := 0
		for i, g := range keeper.describe(names...) {
			if len(g.Processes) == 1 && g.Processes[0].Work == running[names[i]] {
				listed++
			}
		}
		if size := len(keeper.heartbeat.Value); listed < wantListed || size > store.MaxHeartbeatBytes || keeper.saves != 1 {
			t.Errorf("%d saves of %d bytes list %d of %d groups, want one that lists %d", keeper.saves, size, listed, groups, wantListed)
		}
	}
}

func TestFullRecordKeepsTheActivityOfGroupsInTrouble(t *testing.T) {
	running := make(map[store.GroupName]Work)
	reports := make(map[store.GroupName]*activity.Report)
	var names []store.GroupName
	for i := range 2000 {
		name := store.GroupName{Stream: fmt.Sprint("tenant-", i), Group: "mail"}
		names = append(names, name)
		running[name] = Work{Concurrency: 10}
		reports[name] = &activity.Report{Span: 3 * time.Minute, Succeeded: 1000, HandlerTime: time.Second, LastProgress: time.Now()}
	}
	failing := activity.Report{Failed: 7, OldestCall: time.Minute, OldestSequence: 4711}
	reports[names[1999]] = &failing
	var keeper lastRecord
	w := NewWriter(&keeper, "pod", func() map[store.GroupName]Work { return running })
	w.ReportActivity = func() map[store.GroupName]*activity.Report { return reports }
	if err := w.Save(t.Context()); err != nil {
		t.Fatal(err)
	}
	groups := keeper.describe(names...)
	known := 0
	for _, g := range groups {
		if g.Processes[0].Activity != nil {
			known++
		}
	}
	if got := groups[1999].Processes[0].Activity; known < 400 || known == 2000 || got == nil || *got != failing {
		t.Errorf("the activity of %d groups is known, and that of the failing one is %+v", known, got)
	}
}

func TestBuild(t *testing.T) {
	for want, info := range map[string]debug.BuildInfo{
		"":                   {Main: debug.Module{Version: "(devel)"}},
		"v1.2.3":             {Main: debug.Module{Version: "v1.2.3"}},
		"0123456789ab+dirty": {Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}},
	} {
		if got := describeBuild(&info); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
