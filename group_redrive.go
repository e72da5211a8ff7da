package rheo

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// This file sends dead letters back to their group. In an ordered group, an orderCheck decides which of them must stay
// (group_redrive_order.go), and a lock keeps its answer true until the others are stored (group_redrive_lock.go).

// Redrive redelivers dead letters to the group, starting again at attempt 1, and returns the number redriven. It
// ignores dead letters that no longer exist. You can pass any number, because it works in batches (see
// [WithProgress]). If it is interrupted between batches, it returns [ErrAmbiguous] and you can retry the call.
//
// In an ordered group, Redrive leaves a dead letter that has been overtaken: a later event of its key, or of its
// partition under [OrderingPartition], is in flight or finished. Events that are waiting, are dead letters themselves or
// were skipped by the group's filter overtake nothing, so pass all of a key's dead letters in one call, or the oldest
// first. Redrive also leaves a dead letter if it cannot tell, because later events have been trimmed or erased. Under
// [OrderingKey], events that were erased by their key alone don't count.
//
// If it leaves any, Redrive still redrives the others, and returns their number together with [ErrConflict]. You can
// then redeliver the rest in order with [Group.Replay], which repeats the later events, or redrive them with
// [AllowOutOfOrder].
//
// Consumers can keep running, because they get no events from a partition between the last check of a batch and its
// redrive. If a custom store does not implement [store.PartitionLocker], [Group.Pause] the group during the call instead.
//
//	var declined []rheo.DeadLetter
//	for letter, err := range billing.DeadLetters(ctx, rheo.Filter{}) {
//		if err != nil {
//			return err
//		}
//		if strings.Contains(letter.Reason, "card service") {
//			declined = append(declined, letter)
//		}
//	}
//	n, err := billing.Redrive(ctx, declined...)
func (g *Group) Redrive(ctx context.Context, letters ...DeadLetter) (int, error) {
	if err := g.checkCall(ctx); err != nil {
		return 0, g.wrapError("redrive dead letters of", err)
	}
	r := redrive{group: g}
	n, err := r.sendAll(ctx, func(yield func(offset, error) bool) {
		for _, at := range sortOffsets(offsetsOfLetters(letters)) {
			if !yield(at, nil) {
				return
			}
		}
	})
	return int(n), g.wrapError("redrive dead letters of", err)
}

// RedriveAll is like [Group.Redrive], but redrives every dead letter that matches the filter; see
// [Group.DeadLetters]. It reads them a page at a time, so their payloads need not fit in memory. An event that fails
// again during the call is not redriven a second time.
func (g *Group) RedriveAll(ctx context.Context, filter Filter) (int64, error) {
	r := redrive{group: g, listed: make(map[int][]keyedEvent)}
	n, err := r.sendAll(ctx, func(yield func(offset, error) bool) {
		for letter, err := range g.deadLetters(ctx, filter) {
			r.listed[letter.Partition] = append(r.listed[letter.Partition], keyedEvent{letter.Sequence, letter.Key})
			if !yield(offset{letter.Partition, letter.Sequence}, err) {
				return
			}
		}
	})
	return n, g.wrapError("redrive dead letters of", err)
}

type outOfOrderKey struct{}

// AllowOutOfOrder returns a context that makes [Group.Redrive] and [Group.RedriveAll] also redrive the dead letters
// that later events have overtaken. Use it if an old event cannot overwrite newer data, as when your handler sends
// an email or writes one invoice per order.
func AllowOutOfOrder(ctx context.Context) context.Context {
	return context.WithValue(ctx, outOfOrderKey{}, true)
}

// redrive holds the results of one call.
type redrive struct {
	group *Group
	count int64
	left  errkind.OvertakenError
	// listed has the dead letters that the call has read but not sent, by partition. If it is nil, they must be read.
	listed map[int][]keyedEvent
}

// sendAll redrives the dead letters at the offsets, which must be in log order. If there is an order to keep, it first
// collects them all, so that one pass over the log can check every dead letter.
func (r *redrive) sendAll(ctx context.Context, offsets iter.Seq2[offset, error]) (int64, error) {
	var info GroupInfo
	toCheck := make(map[int][]store.Range)
	for ranges, err := range splitIntoSteps(store.Redrive, offsets) {
		if err == nil && len(toCheck) == 0 {
			info, err = r.group.readInfo(store.AllowPending(ctx))
		}
		if err != nil {
			return r.count, markAmbiguous(err, r.count > 0)
		}
		if isOrdered(info.Config.Ordering) && ctx.Value(outOfOrderKey{}) == nil {
			for partition, list := range ranges {
				toCheck[partition] = append(toCheck[partition], list...)
			}
			continue
		}
		if err := r.sendStep(ctx, &info, ranges); err != nil {
			return r.count, markAmbiguous(err, r.count > 0)
		}
		r.forgetListed(ranges)
	}
	if len(toCheck) > 1 { // a partition's dead letters can change while it waits for the others
		r.listed = nil
	}
	for _, partition := range slices.Sorted(maps.Keys(toCheck)) {
		if err := r.sendInOrder(ctx, &info, partition, toCheck[partition]); err != nil {
			return r.count, markAmbiguous(err, r.count > 0)
		}
	}
	if len(r.left.Letters) > 0 {
		return r.count, &r.left
	}
	return r.count, nil
}

func isOrdered(o Ordering) bool { return o == OrderingKey || o == OrderingPartition }

// forgetListed removes the dead letters that were sent from r.listed, so that it stays small in an unordered group.
func (r *redrive) forgetListed(sent map[int][]store.Range) {
	for partition, letters := range r.listed {
		if ranges := sent[partition]; len(ranges) > 0 {
			last := ranges[len(ranges)-1].To
			r.listed[partition] = slices.DeleteFunc(letters, func(e keyedEvent) bool { return e.sequence <= last })
		}
	}
}

// findLetters returns the dead letters in the ranges, with their keys.
func (r *redrive) findLetters(ctx context.Context, partition int, ranges []store.Range) ([]keyedEvent, error) {
	if r.listed != nil {
		return r.listed[partition], nil
	}
	return r.group.findLetterKeys(ctx, partition, ranges)
}

// sendInOrder redrives those of a partition's dead letters in the ranges that no event has overtaken.
func (r *redrive) sendInOrder(ctx context.Context, info *GroupInfo, partition int, ranges []store.Range) error {
	if partition < 0 || partition >= len(info.Partitions) { // let the store refuse it, as it does in any other group
		return r.sendStep(ctx, info, map[int][]store.Range{partition: ranges})
	}
	letters, err := r.findLetters(ctx, partition, ranges)
	if err != nil {
		return err
	}
	check := newOrderCheck(r.group, info, partition, letters)
	lock := newPartitionLock(r.group, partition)
	for step := range slices.Chunk(letters, repairStep) {
		// Most of the reading happens here, while consumers keep running.
		if err := check.catchUp(ctx); err != nil {
			return err
		}
		if err := r.sendFree(ctx, check, lock, step); err != nil {
			return err
		}
		if err := r.noteLeft(ctx, check, step); err != nil {
			return err
		}
	}
	return nil
}

// sendFree redrives those of one step's dead letters that are still not overtaken once it has the lock.
func (r *redrive) sendFree(ctx context.Context, check *orderCheck, lock *partitionLock, step []keyedEvent) error {
	free := check.listFree(step)
	if len(free) == 0 {
		return nil
	}
	if !r.group.stream.client.store.canLock() {
		return r.sendStep(ctx, &check.info, map[int][]store.Range{check.partition: free})
	}
	before := r.count
	err := lock.run(ctx, func(wasLastHolder bool) error {
		if err := check.catchUp(ctx); err != nil {
			return err
		}
		if err := check.recheckDead(ctx, step[0].sequence, wasLastHolder); err != nil {
			return err
		}
		free := check.listFree(step)
		if len(free) == 0 {
			return nil
		}
		ranges := map[int][]store.Range{check.partition: free}
		if err := r.group.noteRedriven(ctx, &check.info, ranges); err != nil {
			return err
		}
		n, err := r.group.storeRepair(ctx, store.RepairRequest{Action: store.Redrive, Ranges: ranges, LockToken: lock.token})
		r.count += n
		return err
	})
	if r.count > before {
		reportProgress(ctx, r.count)
	}
	return err
}

// noteLeft adds the step's dead letters that had to stay to r.left, except any that somebody else has dealt with.
func (r *redrive) noteLeft(ctx context.Context, check *orderCheck, step []keyedEvent) error {
	var ranges []store.Range
	for _, letter := range step {
		if !check.isFree(letter) {
			ranges = store.ExtendRanges(ranges, letter.sequence)
		}
	}
	left, err := r.group.findLetterKeys(ctx, check.partition, ranges)
	for _, letter := range left {
		check.addLeft(&r.left, letter)
	}
	return err
}

// sendStep requires an info that has just been read.
func (r *redrive) sendStep(ctx context.Context, info *GroupInfo, ranges map[int][]store.Range) (err error) {
	if err := r.group.noteRedriven(ctx, info, ranges); err != nil {
		return err
	}
	r.count, err = r.group.sendRepair(ctx, r.count, store.Redrive, ranges)
	return err
}
