package consumertest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// appendAged appends an event for each letter: o is old, y is young and f lies in the future.
func (s *memoryStream) appendAged(partition int, letters string) {
	s.t.Helper()
	const day = 24 * time.Hour
	ages := map[rune]time.Duration{'o': day, 'y': 0, 'f': -day}
	for _, letter := range letters {
		s.must(s.AppendTo(s.t.Context(), partition, rheo.Event{Type: string(letter), Timestamp: time.Now().Add(-ages[letter])}))
	}
}

// listAges returns the letters of appendAged for two partitions.
func (s *memoryStream) listAges() (letters [2]string) {
	s.t.Helper()
	for _, e := range s.listLogged() {
		letters[e.Partition] += e.Type
	}
	return letters
}

// A partition loses its events up to the last old one that no young one precedes.
func TestMaxAgeRemovesExactlyTheOldEvents(t *testing.T) {
	t.Parallel()
	trim := func(letters string) string {
		beforeYoung, _, _ := strings.Cut(letters, "y")
		return letters[strings.LastIndex(beforeYoung, "o")+1:]
	}
	all := []string{""}
	for i := 0; len(all[i]) < 3; i++ {
		all = append(all, all[i]+"o", all[i]+"y", all[i]+"f")
	}
	for _, first := range []string{"", "y", "oy"} {
		for _, second := range all {
			s := newMemoryStream(t, rheo.StreamConfig{Partitions: 2, MaxAge: time.Hour})
			s.appendAged(0, first)
			s.appendAged(1, second)
			s.must(s.Trim(t.Context()))
			if left := s.listAges(); left != [2]string{trim(first), trim(second)} {
				t.Errorf("of %q and %q, the trim leaves %q", first, second, left)
			}
		}
	}
}

// All partitions get the same cap, which is the highest that fits. A MaxAge that no event exceeds changes nothing.
func TestMaxEventsKeepsAsManyAsFit(t *testing.T) {
	t.Parallel()
	for most, want := range map[int64][2]int{2: {1, 1}, 3: {1, 1}, 4: {2, 2}, 5: {2, 3}, 6: {2, 4}, 7: {2, 5}, 8: {2, 5}} {
		for _, age := range []time.Duration{0, time.Hour} {
			s := newMemoryStream(t, rheo.StreamConfig{Partitions: 2, MaxEvents: most, MaxAge: age})
			s.appendAged(0, "yy")
			s.appendAged(1, "yyyyy")
			s.must(s.Trim(t.Context()))
			if left := s.listAges(); [2]int{len(left[0]), len(left[1])} != want {
				t.Errorf("with MaxEvents %d and MaxAge %v, the trim leaves %q", most, age, left)
			}
		}
	}
}

// The store would refuse to trim past such a group, but the stream must also report what holds it back.
func TestIdleGroupHoldsEventsUnlessItIsAbandoned(t *testing.T) {
	t.Parallel()
	for abandonedAfter, want := range map[time.Duration]string{0: "a", time.Hour: "b"} {
		synctest.Test(t, func(t *testing.T) {
			s := newMemoryStream(t, rheo.StreamConfig{MaxEvents: 1, AbandonedAfter: abandonedAfter})
			s.appendAged(0, "yyy")
			s.must(s.EnsureGroup(t.Context(), "a", nil))
			time.Sleep(2 * time.Hour)
			s.must(s.EnsureGroup(t.Context(), "b", nil))
			time.Sleep(time.Minute)
			info, err := s.Info(t.Context())
			if err != nil || info.Removable != 0 || info.HeldBy != want {
				t.Errorf("with AbandonedAfter %v, %d events are removable and the rest is held by %q, %v", abandonedAfter, info.Removable, info.HeldBy, err)
			}
		})
	}
}

func TestTrimRemovesNothingByAnOutdatedPlan(t *testing.T) {
	t.Parallel()
	config := rheo.StreamConfig{MaxAge: time.Hour}
	for name, change := range map[string]func(*memoryStream){
		"has a higher limit": func(s *memoryStream) { s.ensure(rheo.StreamConfig{MaxAge: 1000 * time.Hour}) },
		"was created again": func(s *memoryStream) {
			s.must(nil, s.Delete(t.Context()))
			s.ensure(config)
			s.appendAged(0, "yy")
		},
	} {
		s := newMemoryStream(t, config)
		s.appendAged(0, "oo")
		isChanged := false
		_, err := s.observed(func(call string) {
			if call == "store.trim" && !isChanged {
				isChanged = true
				change(s)
			}
		}).Trim(t.Context())
		if left := len(s.listLogged()); left != 2 || err != nil && !errors.Is(err, rheo.ErrNotFound) {
			t.Errorf("a stream that %s has %d events left, %v", name, left, err)
		}
	}
}

// startTrimming runs a consumer that finishes every event, until the test ends.
func (s *memoryStream) startTrimming() {
	s.t.Helper()
	group, err := s.EnsureGroup(s.t.Context(), "group", nil)
	s.must(nil, err)
	ctx, stop := context.WithCancel(s.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- rheo.NewConsumer(group, finishEvent, nil).Run(ctx) }()
	s.t.Cleanup(func() {
		stop()
		s.must(nil, <-ended)
	})
}

// The trimmer has found nothing to remove, and would rest for an hour.
func TestTrimmerWakesUpForNewWork(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		config rheo.StreamConfig
		change func(*memoryStream)
		want   [2]string
	}{
		"too many events": {rheo.StreamConfig{MaxEvents: 3}, func(s *memoryStream) { s.appendAged(0, "yy") }, [2]string{"yyy"}},
		"an old event in an empty partition": {
			rheo.StreamConfig{MaxAge: 10 * time.Hour}, func(s *memoryStream) { s.appendAged(1, "o") }, [2]string{"yy"},
		},
		"a lower limit": {
			rheo.StreamConfig{MaxAge: 10 * time.Hour},
			func(s *memoryStream) { s.ensure(rheo.StreamConfig{Partitions: 2, MaxAge: time.Minute, Revision: 1}) },
			[2]string{},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			test.config.Partitions = 2
			s := newMemoryStream(t, test.config)
			s.appendAged(0, "yy")
			s.startTrimming()
			time.Sleep(2 * time.Minute)
			test.change(s)
			time.Sleep(2 * time.Minute)
			if left := s.listAges(); left != test.want {
				t.Errorf("after %s, the stream has %q, want %q", name, left, test.want)
			}
		})
	}
}

// finishedCopies has retained copies that no group needs. Like a database, it removes only some in each trim.
type finishedCopies struct {
	*memstore.Store
	left atomic.Int64
}

func (s *finishedCopies) CountKept(context.Context, string) (int64, error) {
	return max(0, s.left.Load()), nil
}

func (s *finishedCopies) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	s.left.Add(-store.KeptPerTrim)
	return s.Store.Trim(ctx, r)
}

func TestEveryFinishedCopyIsRemoved(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, trim := range map[string]func(*memoryStream){
		"Trim": func(s *memoryStream) { s.must(s.Trim(s.t.Context())) },
		"the trimmer": func(s *memoryStream) {
			s.startTrimming()
			time.Sleep(62 * time.Minute)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newMemoryStream(t, rheo.StreamConfig{MaxEvents: 1})
			copies := &finishedCopies{Store: s.store}
			copies.left.Store(10*store.KeptPerTrim + 1)
			s.Stream = quietClient(copies).Stream("stream")
			trim(s)
			if left := copies.left.Load(); left > 0 {
				t.Errorf("%s leaves %d copies", name, left)
			}
		})
	}
}
