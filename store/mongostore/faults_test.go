package mongostore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
)

// loseCommand gives a fate to the nth command from now on, and another one to all later commands. It calls then at the nth
// command. The function reached reports whether there was such a command.
func (p *proxy) loseCommand(nth int, f, later fate, then func()) (reached func() bool) {
	var mu sync.Mutex
	seen := 0
	p.setFate(func(string) fate {
		mu.Lock()
		defer mu.Unlock()
		seen++
		switch {
		case seen < nth:
			return pass
		case seen > nth:
			return later
		}
		then()
		return f
	})
	return func() bool {
		mu.Lock()
		defer mu.Unlock()
		return seen >= nth
	}
}

// expectWorks checks that the log is complete and accepts more events, and that the group can finish all events.
func (s *process) expectWorks(t *testing.T, stream string) {
	t.Helper()
	infos, err := s.Streams(t.Context(), stream)
	if err != nil || len(infos) != 1 {
		t.Fatalf("the streams are %v, %v", infos, err)
	}
	for p := range infos[0].Config.Partitions {
		s.append(t, stream, eventsFor(p, fmt.Sprint("late ", p))...)
		s.checkLog(t, stream, p)
	}
	for range 100 {
		suspects, err := s.tryFetchAlone(t.Context(), stream)
		if err != nil {
			t.Fatal(err)
		}
		deliveries := slices.Concat(suspects, s.fetch(t, stream))
		if err := s.tryAcknowledge(t.Context(), stream, deliveries...); err != nil {
			t.Fatal(err)
		}
		if s.groupInfo(t, stream).Lag == 0 {
			return
		}
		s.clock.Advance(leaseDuration) // the killed process may hold leases
	}
	t.Fatalf("the group cannot finish its events: %+v", s.groupInfo(t, stream))
}

// loseFirstUpdateReply loses the reply to the next update, and calls meanwhile before each later one. The result counts the updates.
func (p *proxy) loseFirstUpdateReply(meanwhile func()) *atomic.Int64 {
	updates := new(atomic.Int64)
	p.setFate(func(command string) fate {
		if command != "update" {
			return pass
		}
		number := updates.Add(1)
		if number == 1 {
			return loseReply
		}
		meanwhile()
		return pass
	})
	return updates
}

// TestLostReplyAndOtherWriter loses the reply of a settle, and lets another process change the same ledger before the settle asks
// again. It must still notice that it has succeeded.
func TestLostReplyAndOtherWriter(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.append(t, "s", eventsFor(0, "a", "b")...)
	deliveries := s.fetch(t, "s")
	other := s.newNeighbor(t)
	updates := s.proxy.loseFirstUpdateReply(func() {
		if err := other.tryRenew(t.Context(), "s", deliveries[1]); err != nil {
			t.Error(err)
		}
	})
	if err := s.tryAcknowledge(t.Context(), "s", deliveries[0]); err != nil {
		t.Error(err)
	}
	if updates.Load() != 2 {
		t.Errorf("there were %d updates", updates.Load())
	}
	s.proxy.setFate(nil)
	if err := s.tryAcknowledge(t.Context(), "s", deliveries[1]); err != nil {
		t.Error(err)
	}
	s.expectLag(t, "s", 0)
}

// If the ledger has forgotten the version of a settle whose reply was lost, the settle must not say that its lease is stale.
func TestLostReplyAndManyOtherWrites(t *testing.T) {
	t.Parallel()
	withoutRetries := func(o *options.ClientOptions) { o.SetRetryWrites(false) } // or the server would repeat its first reply
	s := newProcessAt(t, newProxy(t), withoutRetries, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.append(t, "s", eventsFor(0, strings.Split("abcdefghijklmnopqrst", "")...)...)
	deliveries := s.fetch(t, "s")
	other := s.newNeighbor(t)
	s.proxy.loseFirstUpdateReply(func() {
		for _, d := range deliveries[1:] {
			if err := other.tryAcknowledge(t.Context(), "s", d); err != nil {
				t.Error(err)
			}
		}
	})
	expectError(t, s.tryAcknowledge(t.Context(), "s", deliveries[0]), rheo.ErrAmbiguous, "too often")
	s.proxy.setFate(nil)
	s.expectLag(t, "s", 0)
}

// TestUnreliableNetwork lets several processes append to one partition and consume it, while one command in fifteen loses its
// request or its reply. Each append is repeated until it succeeds.
func TestUnreliableNetwork(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	const processes, batches = 3, 12
	var wg sync.WaitGroup
	for w := range processes {
		p := s.newNeighbor(t)
		var mu sync.Mutex
		rng := rand.New(rand.NewPCG(1, uint64(w)))
		p.proxy.setFate(func(string) fate {
			mu.Lock()
			defer mu.Unlock()
			switch rng.IntN(30) {
			case 0:
				return loseReply
			case 1:
				return loseRequest
			}
			return pass
		})
		wg.Go(func() {
			for i := range batches {
				batch := eventsFor(0, fmt.Sprint(w, "-", i), fmt.Sprint(w, "+", i))
				for {
					_, _, err := p.tryAppend(t.Context(), "s", batch...)
					if err == nil {
						break
					}
					if !errors.Is(err, rheo.ErrAmbiguous) && !errors.Is(err, rheo.ErrUnavailable) {
						t.Error(err)
						return
					}
				}
				if deliveries, err := p.tryFetch(t.Context(), "s", 3); err == nil {
					_ = p.tryAcknowledge(t.Context(), "s", deliveries...) // if it fails, the leases end and the events come again
				}
			}
		})
	}
	wg.Wait()
	s.expectWorks(t, "s")
	if ids := s.checkLog(t, "s", 0); len(ids) != 2*processes*batches+1 {
		t.Errorf("the log has %d events, want %d: %v", len(ids), 2*processes*batches+1, ids)
	}
}

// TestLostConnection checks the error of an append that cannot find out what has happened. The next append does.
func TestLostConnection(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.append(t, "s", eventsFor(0, "a")...)
	s.proxy.setFate(func(command string) fate {
		if command == "insert" {
			return loseReply
		}
		if command == "find" {
			return loseRequest
		}
		return pass
	})
	_, _, err := s.tryAppend(t.Context(), "s", eventsFor(0, "b")...)
	if !errors.Is(err, rheo.ErrUnavailable) {
		t.Errorf("no insert was sent, and the error is %v", err)
	}
	s.proxy.setFate(func(command string) fate {
		if command == "insert" {
			s.proxy.setFate(func(string) fate { return loseRequest })
			return loseReply
		}
		return pass
	})
	_, _, err = s.tryAppend(t.Context(), "s", eventsFor(0, "b")...)
	if !errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("the error is %v", err)
	}
	s.proxy.setFate(nil)
	stored, duplicates, err := s.tryAppend(t.Context(), "s", eventsFor(0, "b")...)
	if err != nil || duplicates != 1 || stored[0].Sequence != 2 {
		t.Errorf("the second append returned %v, %d duplicates, %v", stored, duplicates, err)
	}
}
