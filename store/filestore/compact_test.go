package filestore_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/storetest"
)

// If most of the file is free, it becomes small when it is opened. Everything else is as before, also what only the lease log has.
func TestFileBecomesSmall(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const batch, batches = 1000, 30
	s := newStore(t, 1, rheo.GroupConfig{})
	payload := []byte(`"` + strings.Repeat("x", 1000) + `"`)
	for range batches {
		events := make([]rheo.Event, batch)
		for i := range events {
			events[i].Payload = payload
		}
		_, err := s.stream.Append(t.Context(), events...)
		s.must(err)
	}
	size := func() int64 {
		info, err := os.Stat(filepath.Join(s.Dir(), "rheo.db"))
		s.must(err)
		return info.Size()
	}
	before := size()
	s = s.crash()
	if size() != before {
		t.Errorf("a full file had %d bytes, and has %d", before, size())
	}
	d := s.fetch(2)
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject, Reason: "no"}, d[0]))
	s.must(s.ack(d[1]))
	s.trim(batch*batches - 10)
	d = s.fetch(1)
	for i := range int64(3) { // each process must accept what the one before has left
		s = s.crash()
		if size() > before/2 {
			t.Errorf("the file had %d bytes, and has %d", before, size())
		}
		s.must(s.ack(d...)) // only the lease log has the lease
		s.frontier(batch*batches-10+i+1, 1)
		letters, err := s.DeadLetters(t.Context(), "s", "g", nil, 10)
		s.must(err)
		if len(letters) != 1 || !bytes.Equal(letters[0].Payload, payload) {
			t.Errorf("the dead letters are %+v", letters)
		}
		_, err = s.stream.Append(t.Context(), rheo.Event{})
		s.must(err)
		d = s.fetch(1)
	}
}

// With the option Compact, no file has anything of erased events.
func TestNothingErasedIsLeft(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	secrets := []rheo.Event{
		{ID: "1", Key: "alice-key", Payload: []byte(`"alice-payload"`), Metadata: map[string]string{"name": "alice-metadata"}},
		{ID: "2", Key: "alice-key", Payload: []byte(`"alice-payload"`)},
	}
	_, _, err := appendEvents(t.Context(), s, secrets...)
	s.must(err)
	s.fill(0, 5)
	d := s.fetch(2)
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Retry, Reason: "alice-reason"}, d[0]))
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject, Reason: "alice-reason"}, d[1]))
	s.fetch(1)
	n, err := s.stream.Erase(t.Context(), rheo.Filter{Keys: []string{"alice-key"}})
	s.must(err)
	if n != 2 {
		t.Errorf("%d events were erased", n)
	}
	if s.countFilesWith("alice") == 0 {
		t.Error("the test would not notice what is left")
	}
	s.checkCompactRemoves("alice")
}

// Whatever has happened to a person's events, Erase and Compact leave nothing of them, and change no other event.
func TestNothingErasedIsLeftAfterRandomSteps(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for run := range uint64(tier.Size(6, 60)) {
		t.Run(fmt.Sprint(run), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(tier.Seed(t), run))
			s := openStore(t, t.TempDir(), storetest.NewClock())
			s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{Partitions: 1, IndexKeys: run%2 == 0}))
			s.createGroup("g", 1, rheo.GroupConfig{})
			s.appendPersonal(random)
			for range 20 {
				s.takePersonalStep(random)
			}
			_, err := s.stream.EraseKeys(t.Context(), "alice")
			s.must(err)
			before := s.readAll()
			after := s.checkCompactRemoves("alice").readAll()
			if !reflect.DeepEqual(before, after) {
				t.Errorf("the events were %+v, and are %+v", before, after)
			}
		})
	}
}

func personalEvent(name string) rheo.Event {
	return rheo.Event{Key: name, Payload: rheo.JSON(name), Metadata: map[string]string{"name": name}}
}

// appendPersonal appends one block, which begins with an event of Alice.
func (s *testStore) appendPersonal(random *rand.Rand) {
	s.Helper()
	events := []rheo.Event{personalEvent("alice")}
	for range 10 {
		events = append(events, personalEvent([]string{"alice", "bob"}[random.IntN(2)]))
	}
	_, err := s.stream.Append(s.Context(), events...)
	s.must(err)
}

func (s *testStore) takePersonalStep(random *rand.Rand) {
	s.Helper()
	ctx := s.Context()
	group := s.stream.Group("g")
	switch random.IntN(8) {
	case 0:
		s.appendPersonal(random)
	case 1:
		later := rheo.ScheduledEvent{Event: personalEvent("alice"), At: s.clock.Now().Add(time.Hour)}
		_, err := s.stream.Schedule(ctx, later)
		s.must(err)
	case 2:
		s.must(group.PauseKey(ctx, "alice", "alice has asked for it", time.Time{}))
	case 3:
		letters, err := rheo.Collect(group.DeadLetters(ctx, rheo.Filter{}))
		s.must(err)
		_, err = group.Discard(ctx, letters[:len(letters)/2]...)
		s.must(err)
	case 4, 5:
		s.trim(random.Int64N(s.last(0) + 1))
	default:
		for _, d := range s.fetch(8) {
			outcome := []store.Outcome{store.Acknowledge, store.Retry, store.Reject}[random.IntN(3)]
			s.must(settle(ctx, s, "g", store.Settlement{Outcome: outcome, Reason: d.Key + " cannot pay"}, d))
		}
	}
}

// readAll returns the log and the retained copies of partition 0.
func (s *testStore) readAll() []rheo.Event {
	s.Helper()
	events, err := s.Read(s.Context(), store.ReadRequest{Stream: "s", Limit: 1000})
	s.must(err)
	return events
}

// Erase doesn't visit a deleted group, whose error messages stay in the file if the deletion was interrupted.
func TestCompactFinishesDeletions(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 1)
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject, Reason: "alice cannot pay"}, s.fetch(1)...))
	commits := 0
	s.OnCommit(func(tx *bbolt.Tx) error {
		commits++
		if commits == 2 { // the first commit has removed the name
			return errors.Join(errors.New("the disk is full"), tx.Rollback())
		}
		return tx.Commit()
	})
	s.fails(s.DeleteGroup(t.Context(), "s", "g"), rheo.ErrAmbiguous)
	if s.countFilesWith("alice") == 0 {
		t.Error("the test would not notice what is left")
	}
	s.checkCompactRemoves("alice")
}

// checkCompactRemoves opens the directory again with Compact, and expects that this removes the text from its files.
func (s *testStore) checkCompactRemoves(text string) *testStore {
	s.Helper()
	s.must(s.Close())
	compacted := filestore.New(s.Dir(), &filestore.Options{Compact: true})
	s.must(compacted.Open(s.Context()))
	if n := s.countFilesWith(text); n > 0 {
		s.Errorf("%d files still contain %q", n, text)
	}
	s.must(compacted.Close())
	return openStore(s.T, s.Dir(), s.clock)
}

func (s *testStore) countFilesWith(text string) (n int) {
	s.Helper()
	files, err := os.ReadDir(s.Dir())
	s.must(err)
	for _, f := range files {
		if !f.Type().IsRegular() {
			continue
		}
		b, err := os.ReadFile(filepath.Join(s.Dir(), f.Name()))
		s.must(err)
		if bytes.Contains(b, []byte(text)) {
			n++
		}
	}
	return n
}
