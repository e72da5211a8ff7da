package cutoff

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Each trial interleaves two operations ("acts") on a new stream with events in every state. This file fills the stream
// beforehand and drains it afterwards. Both partitions look like this:
//
//	1 to 10    trimmed, with retained copies of a dead letter and a waiting event
//	11 to 100  finished, except for a few, which are too few to block a trim
//	then       in a crowded fixture, so many waiting events that they move to separate rows
//	last       new events

// A fixture is a kind of group. Each one exercises different code paths in the stores.
type fixture struct {
	name      string
	config    rheo.GroupConfig
	isCrowded bool
}

// The event types. A group's filter selects the first two, until an act narrows or widens it.
const (
	orderType  = "order"
	noteType   = "note"
	refundType = "refund"
)

var fixtures = []fixture{
	{name: "plain", config: rheo.GroupConfig{Ordering: rheo.OrderingNone}},
	{name: "ordered", config: rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: ofTypes(orderType, noteType)}},
	{name: "crowded", config: rheo.GroupConfig{Ordering: rheo.OrderingKey}, isCrowded: true},
}

func ofTypes(types ...string) rheo.Filter { return rheo.Filter{Types: types} }

// state is an event's state before the acts. It doubles as the event's key.
type state string

const (
	finished state = "finished"
	dead     state = "dead"
	waiting  state = "waiting" // its retry is an hour away, or it is behind such an event
	due      state = "due"     // its retry is due
	// These events are leased, and the "settle" act settles them as their names say.
	toAck    state = "to-ack"
	toRetry  state = "to-retry"
	toReject state = "to-reject"
)

const (
	trimmedEvents = 10
	maxEvents     = 2
	oldEvents     = 100
	leaseDuration = time.Minute
	newGroupName  = "search"
)

var unfinished = map[int]state{3: dead, 5: waiting, 22: dead, 24: waiting, 25: due, 26: toAck, 27: toRetry, 28: toReject}

func timeOf(sequence int) time.Time { return time.Date(2025, 1, 1, 0, 0, sequence, 0, time.UTC) }

// withSequences selects the initial events with these sequences in both partitions.
func withSequences(sequences ...int) (filter rheo.Filter) {
	for partition := range partitions {
		for _, sequence := range sequences {
			filter.IDs = append(filter.IDs, fmt.Sprint(partition, "-", sequence))
		}
	}
	return filter
}

type trial struct {
	config        *PairConfig
	fixture       fixture
	name          string // stream name
	first, second *actor
	histories     map[string]*history // by group
	leased        []*rheo.Delivery    // deliveries leased before the acts
	txEvent       string              // ID of the event that is acknowledged in a transaction, if any
	expireLeases  func()
}

// actor is one of the two processes of a trial.
type actor struct {
	process
	peer    Peer
	trial   *trial
	history *history // histories[groupName]

	// The actor's act sets these fields for the end of the trial.
	fetched         []*rheo.Delivery
	hasNewGroup     bool
	amend           func(*record) // applied to every record after both acts have finished
	amendsAllGroups bool
	verify          func(ctx context.Context) error // checks a promise that isn't about deliveries
}

func newTrial(config *PairConfig, f fixture) *trial {
	t := &trial{
		config: config, fixture: f, name: fmt.Sprint("orders-", setups.Add(1)),
		histories:    map[string]*history{groupName: {}, newGroupName: {}},
		expireLeases: sync.OnceFunc(func() { config.Clock.advance(2 * leaseDuration) }),
	}
	t.first = t.newActor(config.First)
	t.second = t.newActor(config.Second)
	return t
}

func (t *trial) newActor(peer Peer) *actor {
	client := rheo.New(peer.Store, &rheo.Options{Logger: slog.New(slog.DiscardHandler), Observer: peer.Observer})
	stream := client.Stream(t.name)
	p := process{store: peer.Store, client: client, stream: stream, group: stream.Group(groupName)}
	return &actor{process: p, peer: peer, trial: t, history: t.histories[groupName]}
}

// isSelected reports whether the group's initial filter selects the event.
func (t *trial) isSelected(e *rheo.Event) bool {
	types := t.fixture.config.Filter.Types
	return types == nil || slices.Contains(types, e.Type)
}

// fill sets up the stream through the first process, to warm that process's caches.
func (t *trial) fill(ctx context.Context) error {
	a := t.first
	if err := a.store.EnsureStream(ctx, t.name, rheo.StreamConfig{Partitions: partitions, MaxEvents: maxEvents}); err != nil {
		return err
	}
	if err := a.store.EnsureGroup(ctx, t.name, groupName, t.fixture.config, make([]int64, partitions)); err != nil {
		return err
	}
	if _, err := a.appendEvents(ctx, t.listOldEvents()); err != nil {
		return err
	}
	if err := t.handleOldEvents(ctx); err != nil {
		return err
	}
	through := []int64{trimmedEvents, trimmedEvents}
	if _, err := a.store.Trim(ctx, store.TrimRequest{Stream: t.name, Through: through, Limit: 2 * trimmedEvents}); err != nil {
		return err
	}
	_, err := a.appendNew(ctx)
	return err
}

func (t *trial) listOldEvents() (events []rheo.Event) {
	count := oldEvents
	if t.fixture.isCrowded {
		count += manyWaiting
	}
	for partition := range partitions {
		for sequence := 1; sequence <= count; sequence++ {
			key, ok := unfinished[sequence]
			if sequence > oldEvents {
				key = state(fmt.Sprint("customer-", sequence))
			} else if !ok {
				key = finished
			}
			events = append(events, t.newEvent(partition, fmt.Sprint(sequence), key, orderType, timeOf(sequence)))
		}
	}
	return events
}

func (t *trial) newEvent(partition int, name string, key state, kind string, at time.Time) rheo.Event {
	return rheo.Event{
		Stream: t.name, Partition: partition, ID: fmt.Sprint(partition, "-", name), Key: string(key), Type: kind,
		Timestamp: at, Payload: rheo.JSON(name),
	}
}

// handleOldEvents puts each initial event into the state that its key names.
func (t *trial) handleOldEvents(ctx context.Context) error {
	err := t.first.fetchEach(ctx, groupName, func(deliveries []*rheo.Delivery) error {
		var settled []*rheo.Delivery
		for _, d := range deliveries {
			if slices.Contains([]state{toAck, toRetry, toReject}, state(d.Key)) {
				t.leased = append(t.leased, d)
			} else {
				settled = append(settled, d)
			}
		}
		return t.first.settleEvents(ctx, groupName, settled, settleByState)
	})
	t.config.Clock.advance(2 * time.Second) // past the one-second retry delay of state due
	return err
}

func settleByState(d *rheo.Delivery) store.Settlement {
	switch state(d.Key) {
	case finished, toAck:
		return newSettlement(d, store.Acknowledge)
	case dead, toReject:
		return newSettlement(d, store.Reject)
	case due:
		return store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Second, Reason: "timeout"}
	default:
		return newSettlement(d, store.Retry)
	}
}

func (t *trial) finishAndCheck(ctx context.Context) error {
	actors := []*actor{t.first, t.second}
	for _, a := range actors {
		if a.verify == nil {
			continue
		}
		if err := a.verify(ctx); err != nil {
			return err
		}
	}
	if err := t.finishEvents(ctx); err != nil {
		return fmt.Errorf("finish the events: %w", err)
	}
	for name, h := range t.histories {
		for _, a := range actors {
			if a.amend != nil && (name == groupName || a.amendsAllGroups) {
				h.editAll(a.amend)
			}
		}
		if err := h.check(); err != nil {
			return fmt.Errorf("group %s: %w", name, err)
		}
	}
	groups, err := t.second.store.Groups(ctx, t.name)
	for i := range groups {
		g := &groups[i]
		if g.Unfinished > 0 || g.Missed > 0 {
			err = errors.Join(err, fmt.Errorf("group %s has %d unfinished and %d missed events", g.Name, g.Unfinished, g.Missed))
		}
	}
	return err
}

// finishEvents first handles whatever is due, so that any event able to overtake another does so. It redrives the dead
// letters last, which shows that their events still exist.
func (t *trial) finishEvents(ctx context.Context) error {
	a := t.second
	if err := a.store.PauseGroup(ctx, t.name, groupName, "", time.Time{}); err != nil {
		return err
	}
	if err := a.drain(ctx, groupName); err != nil {
		return err
	}
	for _, deliveries := range [][]*rheo.Delivery{t.first.fetched, t.second.fetched, t.leased} {
		if err := a.settleEvents(ctx, groupName, deliveries, acknowledge); err != nil {
			return err
		}
	}
	t.config.Clock.advance(2 * time.Hour)
	letters, err := a.store.DeadLetters(ctx, t.name, groupName, nil, store.MaxBatch)
	if err != nil {
		return err
	}
	for i := range letters {
		a.history.edit(letters[i].Event, func(r *record) { r.mayComeLate = true })
	}
	if _, err := a.store.Repair(ctx, store.RepairRequest{Stream: t.name, Group: groupName, Action: store.Redrive}); err != nil {
		return err
	}
	if _, err := a.stream.AppendDue(ctx); err != nil && !errors.Is(err, rheo.ErrUnsupported) {
		return err
	}
	if t.first.hasNewGroup || t.second.hasNewGroup {
		if err := a.drain(ctx, newGroupName); err != nil {
			return err
		}
	}
	return t.first.drain(ctx, groupName)
}
