package mongostore_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

// Each reply to a call is delayed in turn, while another call of the same process appends and trims.
func TestLateReplyLeavesTheEnd(t *testing.T) {
	t.Parallel()
	var left atomic.Int64 // replies until the delayed one
	var meanwhile func()
	monitor := &event.CommandMonitor{Succeeded: func(context.Context, *event.CommandSucceededEvent) {
		if left.Add(-1) == 0 {
			meanwhile()
		}
	}}
	s := newProcessAt(t, newProxy(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) }, mongostore.Options{WithoutChangeStream: true})
	ctx := t.Context()
	s.create(t, "s", 1, "g")
	var last int64
	meanwhile = func() {
		last++
		s.append(t, "s", eventsFor(0, fmt.Sprint(last))...)
		noError(t, s.tryTrimFirst(ctx, "s", last))
	}
	meanwhile()
	calls := map[string]func() (end int64){
		"one stream": func() int64 { return s.readEnd(t, "s") },
		"all streams": func() int64 {
			infos, err := s.Streams(ctx)
			noError(t, err)
			return infos[0].Last[0]
		},
		"group": func() int64 { return s.groupInfo(t, "s").Partitions[0].Last },
	}
	for name, call := range calls {
		for reply := int64(1); left.Load() <= 0; reply++ {
			confirmed := last
			left.Store(reply)
			if end := call(); end < confirmed {
				t.Errorf("%s, with reply %d late: the end is %d, although event %d was appended before", name, reply, end, confirmed)
			}
		}
		left.Store(0)
	}
}

// The proxy plays a new primary, whose majority reads don't include the last commit yet.
func TestLaggingReadLeavesTheEnd(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{WithoutChangeStream: true})
	s.create(t, "s", 1)
	s.append(t, "s", eventsFor(0, "a")...)
	var isMajority atomic.Bool
	s.proxy.watchRequests(func(_ string, body bson.Raw) {
		level, _ := body.Lookup("readConcern", "level").StringValueOK()
		isMajority.Store(level == "majority")
	})
	var hidden atomic.Int64
	s.proxy.editReplies(func(body bson.D) bson.D {
		cursor, _ := findField(body, "cursor").(bson.D)
		for i, field := range cursor {
			batch, _ := field.Value.(bson.A)
			if isMajority.Load() && len(batch) == 1 && findField(batch[0].(bson.D), "last") != nil {
				cursor[i].Value = bson.A{}
				hidden.Add(1)
			}
		}
		return body
	})
	if end := s.readEnd(t, "s"); end != 1 || hidden.Load() == 0 {
		t.Errorf("the end is %d after %d replies without the commit, want 1", end, hidden.Load())
	}
}

func findField(document bson.D, name string) any {
	i := slices.IndexFunc(document, func(e bson.E) bool { return e.Key == name })
	if i < 0 {
		return nil
	}
	return document[i].Value
}

// An append is the first call to notice a restore, which has also undone a trim.
func TestAppendLowersBoundsAfterRestore(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.append(t, "s", eventsFor(0, "a")...)
	restoreLog := backUp(t, s.collection("log"))
	restoreStreams := backUp(t, s.collection("streams"))
	s.append(t, "s", eventsFor(0, "b", "c", "d")...)
	noError(t, s.tryTrimFirst(t.Context(), "s", 4))
	restoreLog()
	restoreStreams()
	s.append(t, "s", eventsFor(0, "a", "e")...)
	s.expectLog(t, "s", 0, "a", "e")
}

func (s *process) readEnd(t *testing.T, stream string) int64 {
	t.Helper()
	end, err := s.client.Stream(stream).ResolvePosition(t.Context(), rheo.End)
	noError(t, err)
	return end[0]
}
