package rheo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// groupWatches lets all waiters of a group share their reads. If 1,000 requests wait for their orders, one goroutine looks at the group for all
// of them, 50 times a second. A consumer of the same client makes it look at once when it has finished an awaited event. Consumers of other
// processes know nothing of waiters, so waiting costs them nothing.
//
// The zero value is ready for use.
type groupWatches struct {
	mu      sync.Mutex // also guards the waiters and IDs of each watch
	byGroup map[store.GroupName]*groupWatch
}

// groupWatch looks at one group. Its first waiter starts its goroutine. The last one stops it, and waits for it.
type groupWatch struct {
	group   *Group
	waiters map[*waiter]struct{}
	ids     map[string]int // how often each ID is awaited

	joined  chan struct{} // receives a value when there is a new waiter
	settled chan struct{} // receives a value when a consumer of the client has settled an awaited event
	stop    context.CancelFunc
	running sync.WaitGroup
}

// wait returns the result of the waiter, or why there is none when ctx is cancelled.
func (ws *groupWatches) wait(ctx context.Context, g *Group, w *waiter) error {
	watch := ws.add(g, w)
	defer func() {
		if isLast := ws.remove(watch, w); isLast {
			watch.stop()
			watch.running.Wait()
		}
	}()
	select {
	case err := <-w.result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %s", ctx.Err(), w.obstacle.Load().String())
	}
}

func (ws *groupWatches) add(g *Group, w *waiter) *groupWatch {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	watch := ws.byGroup[g.storeName()]
	if watch == nil {
		watch = ws.startWatch(g)
	}
	watch.waiters[w] = struct{}{}
	for _, id := range w.ids {
		watch.ids[id]++
	}
	timing.TrySend(watch.joined)
	return watch
}

// startWatch adds a watch without waiters. The caller holds the lock.
func (ws *groupWatches) startWatch(g *Group) *groupWatch {
	//nolint:forbidigo // the reads serve all waiters, so they get neither the trace nor the transaction of the first one
	ctx, stop := context.WithCancel(context.Background())
	watch := &groupWatch{
		group: g, waiters: make(map[*waiter]struct{}), ids: make(map[string]int),
		joined: make(chan struct{}, 1), settled: make(chan struct{}, 1), stop: stop,
	}
	if ws.byGroup == nil {
		ws.byGroup = make(map[store.GroupName]*groupWatch)
	}
	ws.byGroup[g.storeName()] = watch
	watch.running.Go(func() { ws.lookRegularly(ctx, watch) })
	return watch
}

func (ws *groupWatches) remove(watch *groupWatch, w *waiter) (isLast bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(watch.waiters, w)
	for _, id := range w.ids {
		watch.ids[id]--
		if watch.ids[id] == 0 {
			delete(watch.ids, id)
		}
	}
	if len(watch.waiters) > 0 {
		return false
	}
	delete(ws.byGroup, watch.group.storeName())
	return true
}

// noteSettled makes the watch of the group look at once, if somebody waits for one of the events.
func (ws *groupWatches) noteSettled(g *Group, leases ...*lease.Lease) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	watch := ws.byGroup[g.storeName()]
	if watch != nil && slices.ContainsFunc(leases, func(l *lease.Lease) bool { return watch.ids[l.Event.ID] > 0 }) {
		timing.TrySend(watch.settled)
	}
}

// listWaiters returns the waiters that have no result yet. Only the goroutine of the watch calls it.
func (ws *groupWatches) listWaiters(watch *groupWatch) []*waiter {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return withoutDone(slices.Collect(maps.Keys(watch.waiters)))
}

// lookRegularly is the goroutine of a watch.
func (ws *groupWatches) lookRegularly(ctx context.Context, watch *groupWatch) {
	var calls timing.CallTime
	failures := 0
	for ctx.Err() == nil {
		var err error
		waiters := ws.listWaiters(watch)
		if len(waiters) > 0 {
			limited, end := calls.WithTimeout(ctx, timing.MaxCallTime)
			err = watch.group.lookOnce(limited, waiters)
			end()
		}
		switch {
		case err == nil:
			failures = 0
			ws.waitForNextLook(ctx, watch)
		case errkind.IsPermanent(err):
			for _, w := range waiters {
				w.end(err)
			}
		default:
			for _, w := range waiters {
				w.obstacle.Store(&waitObstacle{err: err})
			}
			failures++
			timing.WaitUnlessEnded(timing.StoreBackoff.Delay(failures), ctx.Done())
		}
	}
}

func (ws *groupWatches) waitForNextLook(ctx context.Context, watch *groupWatch) {
	lastLook := time.Now()
	interval := lookInterval(ws.listWaiters(watch), lastLook)
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for {
		select {
		case <-watch.joined:
			timer.Reset(time.Until(lastLook.Add(minLookInterval)))
		case <-watch.settled:
			return
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

const (
	minLookInterval = 20 * time.Millisecond
	maxLookInterval = time.Second
)

// lookInterval is a 200th of the time that the newest waiter has waited. So a request is answered soon, and a deploy script that waits for
// an hour reads once a second.
func lookInterval(waiters []*waiter, now time.Time) time.Duration {
	interval := maxLookInterval
	for _, w := range waiters {
		interval = min(interval, now.Sub(w.since)/200)
	}
	return max(interval, minLookInterval)
}

// A look finds out which of the awaited events a group has finished, with the calls that every store has. The frontier is not enough, because
// one failing event stops it. But an event is also finished if the group has had it, and it is not pending:
//
//	sequence  1 ... 40 │ 41    │ 42 ... 90 │ 91 ...
//	          finished │ retry │ finished  │ not delivered yet
//	       frontier 40 ┘         cursor 90 ┘

// groupLook is the result of one look.
type groupLook struct {
	groupProgress
	finished    map[place]bool
	deadLetters map[place]DeadLetter // of the finished events
}

// groupProgress says what a group has done with some events.
type groupProgress struct {
	info    GroupInfo
	pending map[place]store.PendingEvent
}

// cursorOf returns the last sequence that the group has had. All later events are unfinished, and neither in flight nor waiting.
func cursorOf(p *PartitionInfo) int64 { return p.Last - (p.Unfinished - p.InFlight - p.Retrying) }

// listFinished returns those of the places that are finished. They must be among the places that the progress was read for.
func (p *groupProgress) listFinished(places []place) []place {
	return slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		_, isPending := p.pending[at]
		return isPending || at.sequence > cursorOf(&p.info.Partitions[at.partition])
	})
}

// lookOnce reads what the waiters need to know, and ends those whose wait is over.
func (g *Group) lookOnce(ctx context.Context, waiters []*waiter) error {
	if !slices.ContainsFunc(waiters, lacksSequences) { // else the store must first number the events of transactions
		ctx = store.AllowPending(ctx)
	}
	info, err := g.readInfo(ctx)
	if err != nil {
		return err
	}
	for _, w := range waiters {
		if err := w.checkGroup(&info); err != nil {
			w.end(err)
		}
	}
	if err := g.findSequences(ctx, withoutDone(waiters), len(info.Partitions)); err != nil {
		return err
	}
	waiters = withoutDone(waiters)
	var places []place
	for _, w := range waiters {
		for _, e := range w.listAwaited(&info) {
			if e.sequence > 0 {
				places = append(places, e.place)
			}
		}
	}
	look, err := g.readLook(store.AllowPending(ctx), &info, sortPlaces(places))
	if err != nil {
		return err
	}
	if err := g.verifyPlaces(store.AllowPending(ctx), waiters, look); err != nil {
		return err
	}
	for _, w := range withoutDone(waiters) {
		w.update(look)
	}
	return nil
}

func withoutDone(waiters []*waiter) []*waiter {
	return slices.DeleteFunc(slices.Clone(waiters), func(w *waiter) bool { return w.isDone })
}

func lacksSequences(w *waiter) bool {
	return slices.ContainsFunc(w.events, func(e awaitedEvent) bool { return e.sequence == 0 })
}

// readLook finds out which of the sorted places are finished, and which of these are dead letters.
//
// The calls see different moments. If somebody redrives a dead letter or moves the group back between two of them, an open event seems to be
// finished. So an event counts only if it is finished both before and after its dead letter is looked for.
func (g *Group) readLook(ctx context.Context, info *GroupInfo, places []place) (*groupLook, error) {
	before, err := g.readProgress(ctx, info, places)
	if err != nil {
		return nil, err
	}
	look := &groupLook{groupProgress: before, finished: make(map[place]bool)}
	finished := before.listFinished(places)
	if len(finished) == 0 {
		return look, nil
	}
	look.deadLetters, err = g.findDeadLetters(ctx, finished)
	if err != nil {
		return nil, err
	}
	latest, err := g.readInfo(ctx)
	if err != nil {
		return nil, err
	}
	if latest.ID != info.ID || len(latest.Partitions) != len(info.Partitions) {
		return nil, errGroupReplaced
	}
	after, err := g.readProgress(ctx, &latest, finished)
	if err != nil {
		return nil, err
	}
	for _, at := range after.listFinished(finished) {
		look.finished[at] = true
	}
	return look, nil
}

// readProgress adds to a description of the group which of the sorted places are pending. It asks only for those between the frontier and the cursor.
func (g *Group) readProgress(ctx context.Context, info *GroupInfo, places []place) (groupProgress, error) {
	unsure := slices.DeleteFunc(slices.Clone(places), func(at place) bool {
		p := &info.Partitions[at.partition]
		return at.sequence <= p.Frontier || at.sequence > cursorOf(p)
	})
	const pendingPerPlace = 10 // a page also has the pending events that lie between the places
	limit := min(pendingPerPlace*len(unsure), store.MaxBatch)
	readPage := func(after place) ([]store.PendingEvent, error) {
		return g.stream.client.store.Pending(ctx, store.PendingRequest{
			Stream: g.stream.name, Group: g.name, AfterPartition: after.partition, AfterSequence: after.sequence, Limit: limit,
		})
	}
	pending, err := findInPages(unsure, limit, readPage, func(e *store.PendingEvent) place { return place{e.Partition, e.Sequence} })
	return groupProgress{info: *info, pending: pending}, err
}

// findDeadLetters returns the dead letters at the sorted places.
func (g *Group) findDeadLetters(ctx context.Context, places []place) (map[place]DeadLetter, error) {
	limit := min(len(places), 20) // dead letters come with their payloads
	readPage := func(after place) ([]DeadLetter, error) {
		last := DeadLetter{Event: Event{Partition: after.partition, Sequence: after.sequence}}
		return g.readDeadLetters(ctx, &last, limit)
	}
	return findInPages(places, limit, readPage, func(d *DeadLetter) place { return place{d.Partition, d.Sequence} })
}

// findInPages returns the elements of a sorted list that are at the sorted places. Each page begins at the first place that no earlier page has
// reached, so a long list is not read as a whole. A page with fewer than limit elements is the end of the list.
func findInPages[T any](places []place, limit int, readPage func(after place) ([]T, error), placeOf func(*T) place) (map[place]T, error) {
	found := make(map[place]T)
	for len(places) > 0 {
		page, err := readPage(place{places[0].partition, places[0].sequence - 1})
		if err != nil {
			return nil, err
		}
		for i := range page {
			at := placeOf(&page[i])
			next, isWanted := slices.BinarySearchFunc(places, at, comparePlaces)
			if isWanted {
				found[at] = page[i]
				next++
			}
			places = places[next:]
		}
		if len(page) < limit {
			break
		}
	}
	return found, nil
}

// idsPerCall is low enough for the number of values that a database allows in one statement.
const idsPerCall = 1000

// findSequences looks up the events that have only a key and an ID. It ends the waiters with an ID that the store does not know.
func (g *Group) findSequences(ctx context.Context, waiters []*waiter, partitions int) error {
	wanted := make(map[eventID]bool)
	for _, w := range waiters {
		for i := range w.events {
			if e := &w.events[i]; e.sequence == 0 {
				e.partition = partitionOf(cmp.Or(e.key, e.id), partitions)
				wanted[eventID{e.partition, e.id}] = true
			}
		}
	}
	sequences := make(map[eventID]int64, len(wanted))
	for some := range slices.Chunk(slices.Collect(maps.Keys(wanted)), idsPerCall) {
		events, err := g.stream.readByIDOrKept(ctx, some)
		if err != nil {
			return err
		}
		for i := range events {
			sequences[idOf(&events[i])] = max(events[i].Sequence, 0)
		}
	}
	for _, w := range waiters {
		hasUnknown := false
		for i := range w.events {
			e := &w.events[i]
			if e.sequence > 0 {
				continue
			}
			sequence, isStored := sequences[eventID{e.partition, e.id}]
			e.sequence = sequence
			e.isUnknown = !isStored
			hasUnknown = hasUnknown || e.isUnknown
		}
		if hasUnknown {
			w.end(&unknownIDsError{events: slices.Clone(w.events)})
		}
	}
	return nil
}

// readByID returns the events that the stream has with these IDs, and perhaps others. Those without a sequence yet have -1.
func (s *Stream) readByID(ctx context.Context, wanted []eventID) ([]Event, error) {
	var all []string
	byPartition := make(map[int][]string)
	for _, e := range wanted {
		all = append(all, e.id)
		byPartition[e.partition] = append(byPartition[e.partition], e.id)
	}
	if !s.client.store.canSchedule() {
		return Collect(s.query(ctx, Filter{IDs: all}, QueryOptions{}))
	}
	for _, ids := range byPartition {
		slices.Sort(ids)
	}
	return s.client.store.FindIDs(ctx, s.name, byPartition)
}

// A look knows events by their places. But a failover can lose event 87, and the next append then gets that sequence. So
// before a waiter is told the result or the error at a place, the look checks which event is there.

// verifyPlaces ends the waiters whose event is lost. If the event was appended again at another place, its waiter goes on there.
func (g *Group) verifyPlaces(ctx context.Context, waiters []*waiter, look *groupLook) error {
	toVerify := make(map[*waiter][]*awaitedEvent)
	var all []*awaitedEvent
	for _, w := range waiters {
		isFirstLeft := true // only its error is shown
		for i := range w.events {
			e := &w.events[i]
			_, isDead := look.deadLetters[e.place]
			isFinished := isDead || look.finished[e.place]
			hasNewError := isFirstLeft && look.pending[e.place].LastError != e.verifiedError
			isFirstLeft = isFirstLeft && isFinished
			if e.id != "" && e.sequence > 0 && (isFinished || hasNewError) {
				toVerify[w] = append(toVerify[w], e)
				all = append(all, e)
			}
		}
	}
	sequences, ids, err := g.stream.identifyEvents(ctx, all)
	if err != nil {
		return err
	}
	for at, letter := range look.deadLetters { // it has its event even if the log no longer does
		ids[at] = letter.ID
	}
	for w, events := range toVerify {
		for _, e := range events {
			id, isKnown := ids[e.place]
			sequence, isElsewhere := sequences[eventID{e.partition, e.id}]
			switch {
			case !isKnown || id == e.id: // retention or an erasure can have removed it
				e.verifiedError = look.pending[e.place].LastError
			case isElsewhere:
				e.sequence = sequence
			default:
				w.end(fmt.Errorf("%w: the stream does not have %v, and another event has its sequence; the database has lost it, "+
					"as in a failover, so append it again", ErrNotFound, e))
			}
		}
	}
	return nil
}

// identifyEvents returns where the store knows the IDs of the events to be, and which IDs the log has at their places. That is one call
// for a thousand events, unless the store does not know an ID at its place.
func (s *Stream) identifyEvents(ctx context.Context, events []*awaitedEvent) (sequences map[eventID]int64, ids map[place]string, err error) {
	sequences = make(map[eventID]int64)
	ids = make(map[place]string)
	if s.client.store.canSchedule() { // on other stores, to find an ID may read the whole log
		wanted := make(map[eventID]bool)
		for _, e := range events {
			wanted[eventID{e.partition, e.id}] = true
		}
		for some := range slices.Chunk(slices.Collect(maps.Keys(wanted)), idsPerCall) {
			found, err := s.readByID(ctx, some)
			if err != nil {
				return nil, nil, err
			}
			for i := range found {
				sequences[idOf(&found[i])] = max(found[i].Sequence, 0)
				ids[place{found[i].Partition, found[i].Sequence}] = found[i].ID
			}
		}
	}
	unknown := make(map[int][]place) // by partition
	for _, e := range events {
		if _, isKnown := ids[e.place]; !isKnown {
			unknown[e.partition] = append(unknown[e.partition], e.place)
		}
	}
	for partition, places := range unknown {
		limit := min(len(places), 100) // events come with their payloads
		readPage := func(after place) ([]Event, error) {
			return s.client.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: partition, After: after.sequence, Limit: limit})
		}
		found, err := findInPages(sortPlaces(places), limit, readPage, func(e *Event) place { return place{e.Partition, e.Sequence} })
		if err != nil {
			return nil, nil, err
		}
		for at := range found {
			ids[at] = found[at].ID
		}
	}
	return sequences, ids, nil
}
