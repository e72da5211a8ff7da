package consumertest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// dueStore gives no hints, and counts how often it is asked for what is due.
type dueStore struct {
	rheo.Store
	looks atomic.Int64
}

func (s *dueStore) FindDue(ctx context.Context, groups []store.GroupName) (due []store.GroupName, err error) {
	s.looks.Add(1)
	for _, g := range groups {
		infos, err := s.Groups(ctx, g.Stream, g.Group)
		if err != nil {
			return nil, err
		}
		if infos[0].Unfinished > infos[0].InFlight {
			due = append(due, g)
		}
	}
	return due, nil
}

// Two hundred groups wait for events. The client looks for all of them with one call each second, and an event is still handled soon.
func TestIdleGroupsShareOneLook(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups = 200
		calls := faultstore.New(memstore.New(nil))
		s := &dueStore{Store: struct{ rheo.Store }{calls}}
		client := rheo.New(s, nil)
		stream, err := client.EnsureStream(t.Context(), "orders", nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var handled atomic.Int64
		ended := make(chan error, groups)
		for i := range groups {
			group, err := stream.EnsureGroup(t.Context(), fmt.Sprint("group ", i), nil)
			if err != nil {
				t.Fatal(err)
			}
			consumer := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error {
				handled.Add(1)
				return nil
			}, nil)
			go func() { ended <- consumer.Run(ctx) }()
		}
		time.Sleep(10 * time.Second)
		fetches, looks := len(calls.Calls(faultstore.Fetch)), s.looks.Load()
		time.Sleep(time.Minute)
		if n := len(calls.Calls(faultstore.Fetch)) - fetches; n > 0 {
			t.Errorf("%d fetches in a minute without events", n)
		}
		if n := s.looks.Load() - looks; n < 59 || n > 61 {
			t.Errorf("%d looks in a minute, want 60", n)
		}
		if _, err := stream.Append(t.Context(), rheo.Event{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if n := handled.Load(); n != groups {
			t.Errorf("after 2 s, %d of %d groups have handled the event", n, groups)
		}
		stop()
		for range groups {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	})
}

// While a stream has no old events, nobody asks what its groups need.
func TestTrimLeavesGroupsAlone(t *testing.T) {
	t.Parallel()
	calls := faultstore.New(memstore.New(nil))
	stream, err := rheo.New(calls, nil).EnsureStream(t.Context(), "orders", &rheo.StreamConfig{MaxAge: time.Hour, MaxEvents: 1})
	if err != nil {
		t.Fatal(err)
	}
	for old := range 2 {
		if _, err := stream.Append(t.Context(), rheo.Event{}); err != nil {
			t.Fatal(err)
		}
		removed, err := stream.Trim(t.Context())
		if asked := len(calls.Calls(faultstore.Groups)); err != nil || int(removed) != old || asked != old {
			t.Errorf("with %d old events, Trim asks for the groups %d times, removes %d, and returns %v", old, asked, removed, err)
		}
	}
}

// An idle stream is left alone until its first event is old.
func TestIdleStreamIsTrimmedRarely(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		stream, err := b.client.EnsureStream(b.t.Context(), "stream", &rheo.StreamConfig{MaxAge: 30 * time.Minute})
		b.must(err)
		b.append("e")
		run := b.start(finishEvent, nil)
		b.pass(31*time.Minute + time.Second) // the trimmer looks at each full minute
		run.stop()
		if n := len(b.store.Calls(faultstore.Trim)); n > 5 {
			b.t.Errorf("%d calls of Trim in an idle half hour", n)
		}
		if info, err := stream.Info(b.t.Context()); err != nil || info.Events != 0 {
			b.t.Errorf("%d old events are left, %v", info.Events, err)
		}
	})
}

func TestIdleStreamGetsShorterMaxAge(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		run := b.start(finishEvent, nil)
		for i, maxAge := range []time.Duration{time.Hour, time.Minute} {
			_, err := b.client.EnsureStream(b.t.Context(), "stream", &rheo.StreamConfig{MaxAge: maxAge, Revision: i + 1})
			b.must(err)
			b.pass(2 * time.Minute)
		}
		run.stop()
		if info, err := b.client.Stream("stream").Info(b.t.Context()); err != nil || info.Events != 0 {
			b.t.Errorf("%d old events are left, %v", info.Events, err)
		}
	})
}
