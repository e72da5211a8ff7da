package mongostore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// crowdedProcess is a process that another one overtakes before each of its writes.
type crowdedProcess struct {
	*process
	other *process
}

// newCrowdedProcess returns a process whose stream "s" has the event "first" in both partitions.
func newCrowdedProcess(t *testing.T) *crowdedProcess {
	t.Helper()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2)
	s.append(t, "s", append(eventsFor(0, "first"), eventsFor(1, "first")...)...)
	return &crowdedProcess{process: s, other: s.newNeighbor(t)}
}

// appendOvertaken appends events. Before each write of it, the other process appends the next of its batches. If there is none left, the write
// has the given fate.
func (c *crowdedProcess) appendOvertaken(t *testing.T, r store.AppendRequest, events []rheo.Event, last fate, batches ...[]rheo.Event) ([]rheo.Event, error) {
	t.Helper()
	left := make(chan []rheo.Event, len(batches))
	for _, batch := range batches {
		left <- batch
	}
	c.proxy.setFate(func(command string) fate {
		if command != "insert" && command != "aggregate" {
			return pass
		}
		select {
		case batch := <-left:
			if _, _, err := c.other.tryAppend(t.Context(), "s", batch...); err != nil {
				t.Error(err)
			}
			return pass
		default:
			c.proxy.setFate(nil)
			return last
		}
	})
	defer c.proxy.setFate(nil)
	r.Stream = "s"
	stored, _, err := c.Append(t.Context(), r, events)
	return stored, err
}

func TestOvertakenAppendLetsTheServerChooseItsPlace(t *testing.T) {
	t.Parallel()
	c := newCrowdedProcess(t)
	inBoth := func(id string) []rheo.Event { return append(eventsFor(0, id), eventsFor(1, id)...) }
	events := append(eventsFor(0, "$a", "b"), eventsFor(1, "c")...)
	events[0].Key = "$key"
	c.proxy.takeCounts()
	stored, err := c.appendOvertaken(t, store.AppendRequest{}, events, pass, inBoth("x"), inBoth("y"), inBoth("never"))
	if err != nil || stored[0].Sequence != 4 || stored[1].Sequence != 5 || stored[2].Sequence != 4 {
		t.Fatalf("the append returned %v, %v", stored, err)
	}
	if counts := c.proxy.takeCounts(); counts["insert"] != 1 || counts["aggregate"] != 1 || counts["find"] != 3 {
		t.Errorf("the commands were %v", counts)
	}
	c.other.append(t, "s", eventsFor(0, "z")...)
	c.expectLog(t, "s", 0, "first", "x", "y", "$a", "b", "z")
	c.expectLog(t, "s", 1, "first", "x", "y", "c")
	found, err := rheo.Collect(c.other.client.Stream("s").Query(t.Context(), rheo.Filter{Keys: []string{"$key"}}, nil))
	if err != nil || len(found) != 1 || !found[0].Timestamp.Equal(events[0].Timestamp.Truncate(time.Microsecond)) {
		t.Errorf("a query for the key returned %v, %v", found, err)
	}

	c.append(t, "s", eventsFor(0, "alone")...) // finds that nobody overtakes it any more
	c.proxy.takeCounts()
	c.append(t, "s", eventsFor(0, "alone again")...)
	if counts := c.proxy.takeCounts(); counts["aggregate"] != 0 || counts["find"] != 1 {
		t.Errorf("without other writers, the commands were %v", counts)
	}
}

func TestMergeStoresAnIDOnce(t *testing.T) {
	t.Parallel()
	c := newCrowdedProcess(t)
	stored, err := c.appendOvertaken(t, store.AppendRequest{}, eventsFor(0, "a", "b"), pass, eventsFor(0, "x"), eventsFor(0, "b"))
	if err != nil || stored[0].Sequence != 4 || stored[1].Sequence != 3 {
		t.Errorf("the append returned %v, %v", stored, err)
	}
	c.expectLog(t, "s", 0, "first", "x", "b", "a")
}

func TestMergeYieldsOnlyToItsKey(t *testing.T) {
	t.Parallel()
	c := newCrowdedProcess(t)
	withKey := func(id, key string) []rheo.Event {
		events := eventsFor(0, id)
		events[0].Key = key
		return events
	}
	r := store.AppendRequest{Expected: map[int]int64{0: 1}, OnlyKey: "k"}
	if _, err := c.appendOvertaken(t, r, withKey("a", "k"), pass, withKey("x", "other"), withKey("y", "other"), withKey("never", "other")); err != nil {
		t.Fatal(err)
	}
	r.Expected[0] = 4
	if _, err := c.appendOvertaken(t, r, withKey("b", "k"), pass, withKey("z", "k")); !errors.Is(err, store.ErrOtherLast) || errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("an append after another event of its key returned %v", err)
	}
	c.expectLog(t, "s", 0, "first", "x", "y", "a", "z")
}

func TestMergeLosesItsConnection(t *testing.T) {
	t.Parallel()
	for _, lost := range []fate{loseReply, loseRequest} {
		c := newCrowdedProcess(t)
		stored, err := c.appendOvertaken(t, store.AppendRequest{}, eventsFor(0, "a"), lost, eventsFor(0, "x"))
		if err != nil || stored[0].Sequence != 3 {
			t.Errorf("the append returned %v, %v", stored, err)
		}
		c.expectLog(t, "s", 0, "first", "x", "a")
	}
}

func TestMergeDoesNotPassADeletion(t *testing.T) {
	t.Parallel()
	c := newCrowdedProcess(t)
	if _, err := c.appendOvertaken(t, store.AppendRequest{}, eventsFor(0, "a"), pass, eventsFor(0, "x"), eventsFor(0, "y")); err != nil {
		t.Fatal(err)
	}
	c.proxy.setFate(func(command string) fate {
		if command == "aggregate" {
			if err := c.other.DeleteStream(t.Context(), "s"); err != nil {
				t.Error(err)
			}
		}
		return pass
	})
	if _, _, err := c.tryAppend(t.Context(), "s", eventsFor(0, "b")...); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("an append to a deleted stream returned %v", err)
	}
}

func TestLargeAppendGoesPartitionByPartition(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2)
	var events []rheo.Event
	for i := range 4 {
		e := eventsFor(i%2, fmt.Sprint(i))[0]
		e.Payload = rheo.JSON(strings.Repeat("x", 4<<20))
		events = append(events, e)
	}
	s.append(t, "s", events[1])
	s.proxy.takeCounts()
	stored, duplicates, err := s.tryAppend(t.Context(), "s", events...)
	if err != nil || duplicates != 1 {
		t.Fatalf("%d duplicates, %v", duplicates, err)
	}
	for i, e := range stored {
		if e.ID != events[i].ID || e.Sequence != int64(i/2+1) {
			t.Errorf("event %d has the ID %q and the sequence %d", i, e.ID, e.Sequence)
		}
	}
	if inserts := s.proxy.takeCounts()["insert"]; inserts != 2 {
		t.Errorf("the append took %d inserts", inserts)
	}
}
