package cutoff

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An act is one of the two operations that a trial interleaves. To add one, write a method that makes its calls, and
// records in the history what docs/guarantees.md promises and allows afterwards.

type act struct {
	name string
	run  func(*actor, context.Context) error
	// prepare runs before either act of the pair, and may run twice. Optional.
	prepare func(*actor, context.Context) error
	// needs reports whether a store supports the act. Optional.
	needs func(Peer) bool
	// isCompound marks a sequence of other acts. It only runs second in a pair, because suspending it would test
	// nothing new.
	isCompound bool
}

var acts = []act{
	{name: "append", run: (*actor).appendMore},
	{name: "fetch", run: (*actor).fetch},
	{name: "fetch expired", run: (*actor).fetchExpired},
	{name: "settle", run: (*actor).settle},
	{name: "settle in a transaction", run: (*actor).settleInTx, prepare: (*actor).chooseTxEvent, needs: hasTransactions},
	{name: "trim", run: (*actor).trim},
	{name: "trim one step", run: (*actor).trimOneStep},
	{name: "erase", run: (*actor).erase},
	{name: "replay", run: (*actor).replay},
	{name: "redrive", run: (*actor).redrive},
	{name: "discard", run: (*actor).discard},
	{name: "give up", run: (*actor).giveUp},
	{name: "retry now", run: (*actor).retryNow},
	{name: "seek back", run: (*actor).seekBack},
	{name: "seek to a time", run: (*actor).seekToTime},
	{name: "seek to the end", run: (*actor).seekToEnd},
	{name: "move staged", run: (*actor).moveStaged, prepare: (*actor).stage, needs: hasTransactions},
	{name: "move scheduled", run: (*actor).moveScheduled, prepare: (*actor).schedule, needs: canSchedule},
	{name: "cancel", run: (*actor).cancel, prepare: (*actor).schedule, needs: canSchedule},
	{name: "reschedule", run: (*actor).reschedule, prepare: (*actor).schedule, needs: canSchedule},
	{name: "create a group", run: (*actor).createGroup},
	{name: "widen the filter", run: (*actor).widenFilter},
	{name: "narrow the filter", run: (*actor).narrowFilter},
	{name: "change the ordering", run: (*actor).changeOrdering},
	{name: "change the limits", run: (*actor).changeLimits},
	{name: "change the retention", run: (*actor).endRetention},
	{name: "pause", run: (*actor).pause},
	{name: "widen and seek", run: (*actor).widenAndSeek, isCompound: true},
	{name: "widen and replay", run: (*actor).widenAndReplay, isCompound: true},
	{name: "catch up and trim", run: (*actor).catchUpAndTrim, isCompound: true},
}

func hasTransactions(p Peer) bool { return p.InTx != nil }

func canSchedule(p Peer) bool {
	_, ok := p.Store.(rheo.Scheduler)
	return ok
}

func (a *actor) appendMore(ctx context.Context) error {
	_, err := a.appendNew(ctx)
	return err
}

// fetch keeps its leases until the end of the trial.
func (a *actor) fetch(ctx context.Context) (err error) {
	a.fetched, _, err = a.fetchOnce(ctx, groupName)
	return err
}

func (a *actor) fetchExpired(ctx context.Context) error {
	a.trial.expireLeases()
	return a.fetch(ctx)
}

func (a *actor) settle(ctx context.Context) error {
	return a.settleEvents(ctx, groupName, a.trial.leased, settleByState)
}

func (a *actor) chooseTxEvent(context.Context) error {
	a.trial.txEvent = a.trial.leased[0].ID
	return nil
}

func (a *actor) settleInTx(ctx context.Context) error {
	return a.acknowledgeInTx(ctx, a.trial.leased[0])
}

func (a *actor) trim(ctx context.Context) error {
	_, err := a.stream.Trim(ctx)
	return err
}

// trimOneStep imitates a step in the middle of a long trim. It omits the final check of the retained copies, which
// could mask a bug.
func (a *actor) trimOneStep(ctx context.Context) error {
	const through = oldEvents / 2
	_, err := a.store.Trim(ctx, store.TrimRequest{
		Stream: a.trial.name, Through: []int64{through, through}, Limit: partitions * (through - trimmedEvents),
		Retention: store.Retention{MaxEvents: maxEvents},
	})
	return err
}

func (a *actor) catchUpAndTrim(ctx context.Context) error {
	return errors.Join(a.settle(ctx), a.retryNow(ctx), a.fetch(ctx), a.acknowledgeFetched(ctx), a.trim(ctx))
}

func (a *actor) acknowledgeFetched(ctx context.Context) error {
	return a.settleEvents(ctx, groupName, a.fetched, acknowledge)
}

// erase erases events in every state.
func (a *actor) erase(ctx context.Context) error {
	filter := withSequences(3, 21, 22, 24, 25, 28)
	filter.IDs = append(filter.IDs, "scheduled-0", "staged-0")
	_, err := a.stream.Erase(ctx, filter)
	ended := nextTick()
	a.amendsAllGroups = true
	a.amend = func(r *record) {
		if slices.Contains(filter.IDs, r.event.ID) {
			r.isExcused = true
			r.bannedSince = ended
		}
	}
	a.verify = func(ctx context.Context) error { return a.checkUnreadable(ctx, filter.IDs) }
	return err
}

func (a *actor) checkUnreadable(ctx context.Context, ids []string) error {
	// Refresh the store's view first, because it may look for retained copies only below the first sequence that it has
	// cached.
	if _, err := a.readFirsts(ctx); err != nil {
		return err
	}
	for partition := range partitions {
		events, err := a.store.Read(ctx, store.ReadRequest{Stream: a.trial.name, Partition: partition, Limit: 1000})
		if err != nil {
			return err
		}
		for i := range events {
			if slices.Contains(ids, events[i].ID) {
				return fmt.Errorf("event %s can be read after its erasure", events[i].ID)
			}
		}
	}
	return nil
}

// reopen runs call, a replay or a seek, and records that the selected events must be redelivered. A concurrent trim may
// have come first, so this covers only events still in the log afterwards. Unfinished events must be delivered
// regardless.
func (a *actor) reopen(ctx context.Context, call func() error, isSelected func(*rheo.Event) bool) error {
	began := nextTick()
	var owed []rheo.Event
	a.history.editAll(func(r *record) {
		if isSelected(&r.event) {
			owed = append(owed, r.event)
		}
	})
	if err := call(); err != nil {
		return err
	}
	return a.oweRemaining(ctx, a.history, owed, began)
}

// oweRemaining records that the group must receive each of the events that is still in the log.
func (a *actor) oweRemaining(ctx context.Context, h *history, events []rheo.Event, since tick) error {
	firsts, err := a.readFirsts(ctx)
	if err != nil {
		return err
	}
	for i := range events {
		if events[i].Sequence >= firsts[events[i].Partition] {
			h.edit(events[i], func(r *record) { r.owedSince = max(r.owedSince, since) })
		}
	}
	return nil
}

func (a *actor) replay(ctx context.Context) error {
	filter := withSequences(5, 20, 21, 22, 26, oldEvents)
	return a.replaySelected(ctx, filter, func(e *rheo.Event) bool { return slices.Contains(filter.IDs, e.ID) })
}

func (a *actor) replaySelected(ctx context.Context, filter rheo.Filter, isSelected func(*rheo.Event) bool) error {
	a.amend = func(r *record) {
		if isSelected(&r.event) {
			r.reopenings++
			r.mayComeLate = true
		}
	}
	return a.reopen(ctx, func() error {
		_, err := a.group.Replay(ctx, filter)
		return err
	}, isSelected)
}

// mayBeDead reports whether an event starts out as a dead letter, or is rejected by the "settle" act.
func mayBeDead(e *rheo.Event) bool {
	return e.Sequence <= oldEvents && (state(e.Key) == dead || state(e.Key) == toReject)
}

func (a *actor) redrive(ctx context.Context) error {
	a.amend = func(r *record) { r.mayComeLate = r.mayComeLate || mayBeDead(&r.event) }
	_, err := a.group.RedriveAll(rheo.AllowOutOfOrder(ctx), withSequences(3, 22, 28))
	return err
}

func (a *actor) discard(ctx context.Context) error {
	filter := withSequences(3, 22)
	a.amend = func(r *record) { r.isExcused = r.isExcused || slices.Contains(filter.IDs, r.event.ID) }
	letters, err := rheo.Collect(a.group.DeadLetters(ctx, filter))
	if err == nil {
		_, err = a.group.Discard(ctx, letters...)
	}
	return err
}

func (a *actor) giveUp(ctx context.Context) error {
	_, err := a.group.GiveUpKey(ctx, string(waiting))
	return err
}

func (a *actor) retryNow(ctx context.Context) error {
	_, err := a.group.RetryNow(ctx)
	return err
}

func (a *actor) seek(ctx context.Context, to rheo.Position, isOwed, isSkipped func(*rheo.Event) bool) error {
	a.amend = func(r *record) {
		r.reopenings++
		r.isExcused = r.isExcused || isSkipped(&r.event)
	}
	return a.reopen(ctx, func() error { return a.group.Seek(ctx, to) }, isOwed)
}

func noEvent(*rheo.Event) bool { return false }

func (a *actor) seekBack(ctx context.Context) error {
	return a.seek(ctx, rheo.Beginning, a.trial.isSelected, noEvent)
}

func (a *actor) seekToTime(ctx context.Context) error {
	const first = 15
	isSkipped := func(e *rheo.Event) bool { return e.Sequence > 0 && e.Sequence < first }
	isOwed := func(e *rheo.Event) bool { return e.Sequence >= first && a.trial.isSelected(e) }
	return a.seek(ctx, rheo.PositionAt(timeOf(first)), isOwed, isSkipped)
}

// seekToEnd seeks and then appends new events, which are the only ones that the group may not skip.
func (a *actor) seekToEnd(ctx context.Context) error {
	var later []rheo.Event
	err := a.seek(ctx, rheo.End, noEvent, func(e *rheo.Event) bool { return !containsEvent(later, e) })
	if err == nil {
		later, err = a.appendNew(ctx)
	}
	return err
}

func containsEvent(events []rheo.Event, e *rheo.Event) bool {
	return slices.ContainsFunc(events, func(other rheo.Event) bool { return other.ID == e.ID })
}

// listOutside returns two events per partition, to append in a transaction or to schedule.
func listOutside(prefix string) (events []rheo.Event) {
	for i := range 2 * partitions {
		events = append(events, rheo.Event{ID: fmt.Sprint(prefix, i), Key: keyOf[i%partitions], Type: orderType})
	}
	return events
}

func (a *actor) stage(ctx context.Context) error {
	events := listOutside("staged-")
	a.noteConfirmed(nextTick(), events...)
	return a.peer.InTx(ctx, func(tx rheo.Tx) error { return a.stream.AppendTx(ctx, tx, events...) })
}

// moveStaged makes the store assign sequence numbers to events committed in transactions, which every read does first.
func (a *actor) moveStaged(ctx context.Context) error {
	_, err := a.store.Streams(ctx, a.trial.name)
	return err
}

func (a *actor) schedule(ctx context.Context) error {
	var scheduled []rheo.ScheduledEvent
	for i, e := range listOutside("scheduled-") {
		a.noteConfirmed(nextTick(), e)
		scheduled = append(scheduled, rheo.ScheduledEvent{Event: e, Name: e.ID, At: timeOf(2*oldEvents + i)})
	}
	_, err := a.stream.Schedule(ctx, scheduled...)
	return err
}

func (a *actor) moveScheduled(ctx context.Context) error {
	_, err := a.stream.AppendDue(ctx)
	return err
}

func (a *actor) cancel(ctx context.Context) error {
	e := listOutside("scheduled-")[1]
	isCancelled, err := a.stream.Cancel(ctx, e.Key, e.ID)
	if isCancelled {
		a.history.edit(e, func(r *record) {
			r.isExcused = true
			r.bannedSince = r.owedSince
		})
	}
	return err
}

// reschedule replaces a scheduled event. The original may already be on its way into the log, but the replacement must
// arrive in either case.
func (a *actor) reschedule(ctx context.Context) error {
	original := listOutside("scheduled-")[2]
	a.history.edit(original, func(r *record) { r.isExcused = true })
	replacement := original
	replacement.ID = "replacement"
	a.noteConfirmed(nextTick(), replacement)
	_, err := a.stream.Schedule(ctx, rheo.ScheduledEvent{Event: replacement, Name: original.ID, At: timeOf(3 * oldEvents)})
	return err
}

func (a *actor) createGroup(ctx context.Context) error {
	began := nextTick()
	if _, err := a.stream.EnsureGroup(ctx, newGroupName, &rheo.GroupConfig{Ordering: rheo.OrderingNone}); err != nil {
		return err
	}
	a.hasNewGroup = true
	var events []rheo.Event
	a.history.editAll(func(r *record) { events = append(events, r.event) })
	return a.oweRemaining(ctx, a.trial.histories[newGroupName], events, began)
}

func (a *actor) setTypes(ctx context.Context, types ...string) error {
	_, err := a.stream.EnsureGroup(ctx, groupName, &rheo.GroupConfig{Filter: ofTypes(types...)})
	return err
}

// widenFilter imitates a deploy that adds a type to the filter and then appends events of that type.
func (a *actor) widenFilter(ctx context.Context) error {
	began := nextTick()
	if err := a.setTypes(ctx, orderType, noteType, refundType); err != nil {
		return err
	}
	events, err := a.appendNew(ctx)
	for i := range events {
		a.history.edit(events[i], func(r *record) { r.owedSince = max(r.owedSince, began) })
	}
	return err
}

// widenAndSeek adds a type to the filter, and seeks back to get that type's earlier events.
func (a *actor) widenAndSeek(ctx context.Context) error {
	if err := a.setTypes(ctx, orderType, noteType, refundType); err != nil {
		return err
	}
	const after = oldEvents // where the filtered group already is, so that only the filter changes
	isSkipped := func(e *rheo.Event) bool { return e.Sequence > 0 && e.Sequence <= after }
	isOwed := func(e *rheo.Event) bool { return e.Sequence > after }
	return a.seek(ctx, rheo.Position(fmt.Sprint(after, ".", after)), isOwed, isSkipped)
}

func (a *actor) widenAndReplay(ctx context.Context) error {
	if err := a.setTypes(ctx, orderType, noteType, refundType); err != nil {
		return err
	}
	return a.replaySelected(ctx, ofTypes(refundType), func(e *rheo.Event) bool { return e.Type == refundType })
}

func (a *actor) narrowFilter(ctx context.Context) error {
	a.amend = func(r *record) { r.isExcused = r.isExcused || r.event.Type != orderType }
	operator := rheo.New(a.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler), Observer: a.peer.Observer, IsOperator: true})
	_, err := operator.Stream(a.trial.name).EnsureGroup(ctx, groupName, &rheo.GroupConfig{Filter: ofTypes(orderType)})
	return err
}

// changeOrdering toggles OrderingKey. After turning it on, it appends events that must then be handled in order.
func (a *actor) changeOrdering(ctx context.Context) error {
	ordering := rheo.OrderingKey
	if a.trial.fixture.config.Ordering == ordering {
		ordering = rheo.OrderingNone
	}
	a.verifyGroup(func(g *rheo.GroupInfo) bool { return g.Config.Ordering == ordering })
	if err := a.group.SetOrdering(ctx, ordering); err != nil {
		return err
	}
	later, err := a.appendNew(ctx)
	a.amend = func(r *record) { r.isOrdered = ordering == rheo.OrderingKey && containsEvent(later, &r.event) }
	return err
}

func (a *actor) changeLimits(ctx context.Context) error {
	rate := rheo.Rate{Events: 1000, Per: time.Second}
	config := rheo.GroupConfig{MaxAttempts: 2, MinRetryDelay: time.Minute, Rate: rate, RatePerKey: rate}
	a.verifyGroup(func(g *rheo.GroupInfo) bool { return g.Config.MaxAttempts == config.MaxAttempts })
	_, err := a.stream.EnsureGroup(ctx, groupName, &config)
	return err
}

// verifyGroup arranges a final check that the other act hasn't undone a change to the group.
func (a *actor) verifyGroup(hasChange func(*rheo.GroupInfo) bool) {
	a.verify = func(ctx context.Context) error {
		info, err := a.group.Info(ctx)
		if err == nil && !hasChange(&info) {
			return errors.New("a change of the settings is lost")
		}
		return err
	}
}

func (a *actor) endRetention(ctx context.Context) error {
	if _, err := a.client.EnsureStream(ctx, a.trial.name, &rheo.StreamConfig{MaxEvents: -1}); err != nil {
		return err
	}
	before, err := a.readFirsts(ctx)
	a.verify = func(ctx context.Context) error {
		after, err := a.readFirsts(ctx)
		if err == nil && !slices.Equal(before, after) {
			return fmt.Errorf("the log began at %v when its retention had ended, and now begins at %v", before, after)
		}
		return err
	}
	return err
}

func (a *actor) pause(ctx context.Context) error {
	a.verify = func(ctx context.Context) error {
		deliveries, _, err := a.fetchOnce(ctx, groupName)
		if len(deliveries) > 0 {
			return errors.New("the pause is lost")
		}
		return err
	}
	return a.group.Pause(ctx, "maintenance", time.Time{})
}
