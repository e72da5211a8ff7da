package mongostore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// TestAppendsOfManyProcesses lets writers compete for the same sequences and IDs.
func TestAppendsOfManyProcesses(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2)
	const writers, batches = 6, 8
	var wg sync.WaitGroup
	for w := range writers {
		p := s.newStore(t)
		wg.Go(func() {
			for i := range batches {
				batch := append(eventsFor(0, fmt.Sprint(w, "-", i), fmt.Sprint("shared ", i)), eventsFor(1, fmt.Sprint(w, "+", i))...)
				if _, _, err := p.tryAppend(t.Context(), "s", batch...); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if n := len(s.checkLog(t, "s", 0)); n != (writers+1)*batches {
		t.Errorf("partition 0 has %d events, want %d", n, (writers+1)*batches)
	}
	if n := len(s.checkLog(t, "s", 1)); n != writers*batches {
		t.Errorf("partition 1 has %d events, want %d", n, writers*batches)
	}
}

// TestAppendsShareCommands checks that appends run together if they arrive while another one is under way.
func TestAppendsShareCommands(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.append(t, "s", eventsFor(0, "first")...)
	s.proxy.takeCounts()
	const n = 40
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			stored, duplicates, err := s.tryAppend(t.Context(), "s", eventsFor(0, fmt.Sprint(i))...)
			if err != nil || stored[0].ID != fmt.Sprint(i) || duplicates != 0 {
				t.Errorf("append %d: %v, %d duplicates, %v", i, stored, duplicates, err)
			}
		})
	}
	wg.Wait()
	if inserts := s.proxy.takeCounts()["insert"]; inserts > n/2 {
		t.Errorf("%d appends took %d inserts", n, inserts)
	}
	if ids := s.checkLog(t, "s", 0); len(ids) != n+1 {
		t.Errorf("the log has %d events", len(ids))
	}
}

// refusedEvent returns an event that the server refuses in a newRefusingProcess.
func refusedEvent(partition int, id string) rheo.Event {
	e := eventsFor(partition, id)[0]
	e.Type = "refuse-me"
	return e
}

// newRefusingProcess opens a store whose log refuses each commit with a refusedEvent.
func newRefusingProcess(t *testing.T) *process {
	t.Helper()
	s := newProcess(t, mongostore.Options{Prefix: newPrefix()})
	validator := bson.M{"events.type": bson.M{"$ne": "refuse-me"}}
	command := bson.D{{Key: "collMod", Value: s.collection("log").Name()}, {Key: "validator", Value: validator}}
	if err := s.database.RunCommand(t.Context(), command).Err(); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestAppendRefusedInPart checks the result if the server stores the events of one partition and refuses those of another one.
func TestAppendRefusedInPart(t *testing.T) {
	t.Parallel()
	s := newRefusingProcess(t)
	s.create(t, "s", 2)
	stored, duplicates, err := s.tryAppend(t.Context(), "s", eventsFor(0, "a")[0], refusedEvent(1, "b"))
	if !errors.Is(err, rheo.ErrAmbiguous) || len(stored) != 2 || stored[0].Sequence != 1 || stored[1].Sequence != 0 || duplicates != 0 {
		t.Errorf("the append returned %v, %d duplicates, %v", stored, duplicates, err)
	}
	stored, _, err = s.tryAppend(t.Context(), "s", refusedEvent(0, "c"))
	if !errors.Is(err, rheo.ErrRefused) || errors.Is(err, rheo.ErrAmbiguous) || len(stored) != 0 {
		t.Errorf("an append that is refused completely returned %v, %v", stored, err)
	}
	s.expectLog(t, "s", 0, "a")
	s.expectLog(t, "s", 1)
}

// TestAppendsRefusedTogether checks that each of several appends has its own result, although they run together and the server
// refuses a commit that has events of all of them.
func TestAppendsRefusedTogether(t *testing.T) {
	t.Parallel()
	s := newRefusingProcess(t)
	for round := 0; ; round++ {
		stream := fmt.Sprint("stream ", round)
		s.create(t, stream, 4)
		together := false
		s.proxy.watchRequests(func(command string, body bson.Raw) {
			together = together || command == "find" && containsAll(body.String(), `"good"`, `"bad"`, `"other partition"`, `"mixed"`)
		})
		results := s.appendTogether(t, stream,
			append(eventsFor(0, "good"), eventsFor(3, "good")...),
			[]rheo.Event{refusedEvent(0, "bad"), refusedEvent(2, "bad")},
			append(eventsFor(1, "other partition"), eventsFor(3, "other partition")...),
			[]rheo.Event{eventsFor(1, "mixed")[0], refusedEvent(0, "mixed, bad")},
		)
		s.proxy.watchRequests(nil)
		for _, i := range []int{0, 2} {
			if r := results[i]; r.err != nil || len(r.stored) != 2 || r.stored[0].Sequence == 0 || r.duplicates != 0 {
				t.Errorf("append %d returned %v, %d duplicates, %v", i, r.stored, r.duplicates, r.err)
			}
		}
		if r := results[1]; !errors.Is(r.err, rheo.ErrRefused) || errors.Is(r.err, rheo.ErrAmbiguous) || len(r.stored) != 0 {
			t.Errorf("the refused append returned %v, %v", r.stored, r.err)
		}
		if r := results[3]; !errors.Is(r.err, rheo.ErrAmbiguous) || len(r.stored) != 2 || r.stored[0].Sequence == 0 || r.stored[1].Sequence != 0 {
			t.Errorf("the append that was refused in part returned %v, %v", r.stored, r.err)
		}
		if n := len(s.checkLog(t, stream, 0)) + len(s.checkLog(t, stream, 1)); n != 4 {
			t.Errorf("the log has %d events", n)
		}
		if together || t.Failed() {
			return
		}
	}
}

// TestConflictsTogether checks that only the append with an ID that has another content fails, although it runs together with others.
func TestConflictsTogether(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	conflict := eventsFor(0, "free ID", "used ID")
	conflict[1].Payload = []byte("1")
	for round := 0; ; round++ {
		stream := fmt.Sprint("stream ", round)
		s.create(t, stream, 2)
		s.append(t, stream, eventsFor(0, "old", "used ID")...)
		together := false
		s.proxy.watchRequests(func(command string, body bson.Raw) {
			together = together || command == "find" && containsAll(body.String(), `"new"`, `"used ID"`, `"old"`, `"another"`)
		})
		results := s.appendTogether(t, stream,
			eventsFor(0, "new"),
			conflict,
			eventsFor(0, "old"),
			eventsFor(0, "another"),
		)
		s.proxy.watchRequests(nil)
		for i, r := range results {
			switch {
			case i == 1:
				if !errors.Is(r.err, rheo.ErrConflict) || errors.Is(r.err, rheo.ErrAmbiguous) || len(r.stored) != 0 {
					t.Errorf("the append in conflict returned %v, %v", r.stored, r.err)
				}
			case r.err != nil || len(r.stored) != 1 || r.stored[0].Sequence == 0 || (r.duplicates == 1) != (i == 2):
				t.Errorf("append %d returned %v, %d duplicates, %v", i, r.stored, r.duplicates, r.err)
			}
		}
		if n := len(s.checkLog(t, stream, 0)) + len(s.checkLog(t, stream, 1)); n != 5 {
			t.Errorf("the log has %d events", n)
		}
		if together || t.Failed() {
			return
		}
	}
}

// TestConflictWithOtherWriter lets another process store another event with the same ID, after an append has looked for the ID.
func TestConflictWithOtherWriter(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	other := s.newNeighbor(t)
	s.proxy.setFate(func(command string) fate {
		if command == "insert" {
			s.proxy.setFate(nil)
			other.append(t, "s", eventsFor(0, "a")...)
		}
		return pass
	})
	events := eventsFor(0, "b", "a")
	events[1].Type = "other"
	_, _, err := s.tryAppend(t.Context(), "s", events...)
	expectError(t, err, rheo.ErrConflict, "type")
	s.expectLog(t, "s", 0, "a")
}

func containsAll(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

type appendResult struct {
	stored     []rheo.Event
	duplicates int
	err        error
}

// appendTogether starts the appends while the insert of another one to the partitions of the first is under way, so that they probably run together.
func (s *process) appendTogether(t *testing.T, stream string, batches ...[]rheo.Event) []appendResult {
	t.Helper()
	underWay, release := s.holdInsert()
	results := make([]appendResult, len(batches))
	var wg sync.WaitGroup
	var first []rheo.Event
	for _, e := range batches[0] {
		first = append(first, eventsFor(e.Partition, "first")...)
	}
	wg.Go(func() { s.append(t, stream, first...) })
	<-underWay
	for i, batch := range batches {
		wg.Go(func() {
			r := &results[i]
			r.stored, r.duplicates, r.err = s.tryAppend(t.Context(), stream, batch...)
		})
	}
	for range 100 {
		runtime.Gosched()
	}
	release()
	wg.Wait()
	return results
}

// holdInsert holds the next insert until release is called.
func (s *process) holdInsert() (underWay <-chan struct{}, release func()) {
	held, released := make(chan struct{}), make(chan struct{})
	s.proxy.setFate(func(command string) fate {
		if command == "insert" {
			s.proxy.setFate(nil)
			close(held)
			<-released
		}
		return pass
	})
	return held, func() { close(released) }
}

// TestCanceledWhileWaiting cancels an append that waits for its turn. It stores nothing, and the append that is under way goes
// on.
func TestCanceledWhileWaiting(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	s.append(t, "s", eventsFor(0, "a")...)
	underWay, release := s.holdInsert()
	first := make(chan error)
	go func() {
		_, _, err := s.tryAppend(t.Context(), "s", eventsFor(0, "b")...)
		first <- err
	}()
	<-underWay
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, _, err := s.tryAppend(ctx, "s", eventsFor(0, "c")...)
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("the error is %v", err)
	}
	release()
	if err := <-first; err != nil {
		t.Error(err)
	}
	s.expectLog(t, "s", 0, "a", "b")
}

func TestBatchTooLarge(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2)
	payload := slices.Concat([]byte(`"`), bytes.Repeat([]byte("x"), 1<<20-2), []byte(`"`))
	var batch []rheo.Event
	for i := range 16 {
		e := eventsFor(0, fmt.Sprint(i))[0]
		e.Payload = payload
		batch = append(batch, e)
	}
	_, _, err := s.tryAppend(t.Context(), "s", batch...)
	expectError(t, err, rheo.ErrInvalid, "15728640 bytes")
	if ids := s.checkLog(t, "s", 0); len(ids) > 0 {
		t.Errorf("the log has %v", ids)
	}
	if _, _, err := s.tryAppend(t.Context(), "s", batch[:14]...); err != nil {
		t.Error(err)
	}
	if ids := s.checkLog(t, "s", 0); len(ids) != 14 {
		t.Errorf("the log has %v", ids)
	}
}

// TestConflictInOnePartition appends to two partitions, one of which has another last event than expected. Neither gets an event.
func TestConflictInOnePartition(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2)
	s.append(t, "s", eventsFor(1, "a")...)
	batch := append(eventsFor(0, "b"), eventsFor(1, "c")...)
	_, _, err := s.Append(t.Context(), store.AppendRequest{Stream: "s", Expected: map[int]int64{0: 0, 1: 0}}, batch)
	expectError(t, err, rheo.ErrConflict, "partition 1")
	s.expectLog(t, "s", 0)
}

// TestLargeBatchWithPayloadIndex appends events whose hashes do not fit into the document.
func TestLargeBatchWithPayloadIndex(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{PayloadIndex: true})
	s.create(t, "s", 1)
	batch := make([]rheo.Event, 800)
	for i := range batch {
		batch[i] = eventsFor(0, fmt.Sprint(i))[0]
		payload := fmt.Appendf(nil, `{"text":%q`, strings.Repeat("x", 16_000))
		for field := range 190 {
			payload = fmt.Appendf(payload, `,"f%d":%d`, field, i)
		}
		batch[i].Payload = slices.Concat(payload, []byte("}"))
	}
	s.append(t, "s", batch...)
	expectIDs(t, "found", s.query(t, "s", rheo.Filter{Where: []rheo.Condition{{Field: "payload.f7", Op: "=", Value: 5}}}), []string{"5"})
}
