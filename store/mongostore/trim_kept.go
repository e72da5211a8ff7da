package mongostore

import (
	"cmp"
	"context"
	"math"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// The kept log holds retained copies of trimmed events that a group still needs, each in a commit of its own.
// keepNeeded and deleteKept are steps 1 and 4 in trim.go.

// keptLog returns the value of the stream field in the retained copies of a log.
func keptLog(log string) string { return log + "\nkept" }

// keepNeeded copies the events that Trim is about to remove if a group still needs them, either as dead letters or as
// events that it has reached but not finished.
func (m *mongoStore) keepNeeded(ctx context.Context, s *stream, groups []*group, through []int64) error {
	var ranges []eventRange
	for _, g := range groups {
		progress, err := m.readProgress(ctx, g, s.firstSequences(), through)
		if err != nil {
			return err
		}
		for _, p := range progress {
			for _, r := range slices.Concat(p.dead, p.open) {
				ranges = append(ranges, eventRange{p.partition, r.From, r.To})
			}
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	ranges = joinRanges(ranges)
	found, err := m.findCommits(ctx, s, ranges)
	if err != nil {
		return err
	}
	loaded := newLoadedCommits(found)
	var kept []*commit
	for _, r := range ranges {
		for sequence := r.from; sequence <= r.to; sequence++ {
			if c := loaded.findCommit(s, r.partition, sequence); c != nil {
				i := sequence - c.First
				kept = append(kept, newCommit(keptLog(s.log), r.partition, sequence, c.IDs[i:i+1], c.Events[i:i+1]))
			}
		}
	}
	if len(kept) == 0 {
		return nil
	}
	_, err = m.collections.log.InsertMany(ctx, kept, options.InsertMany().SetOrdered(false))
	if err != nil && !onlyDuplicates(err) {
		return m.readError(ctx, err) // not ambiguous, since the originals are still in the log
	}
	return m.deleteErasedCopies(ctx, s, ranges)
}

// deleteErasedCopies deletes new copies whose originals were erased while we were copying them. Any later erasure finds
// the copies by itself.
func (m *mongoStore) deleteErasedCopies(ctx context.Context, s *stream, copied []eventRange) error {
	found, err := m.findCommits(ctx, s, copied)
	if err != nil {
		return err
	}
	var ids []string
	for _, c := range found {
		for i := range c.Events {
			isErased := c.Events[i].Payload == "" && c.IDs[i] != "" // a trimmed event has no ID
			if isErased {
				ids = append(ids, commitID(keptLog(s.log), c.Partition, c.First+int64(i)))
			}
		}
	}
	if len(ids) == 0 {
		return nil
	}
	_, err = m.collections.log.DeleteMany(ctx, withID(ids))
	return m.readError(ctx, err)
}

// deleteKept checks the next batch of retained copies, and deletes those that no group needs. A leased event may have
// been acknowledged in a transaction; see [storeparts.WithNotesTimeout].
func (m *mongoStore) deleteKept(ctx context.Context, s *stream) error {
	kept, err := m.findSomeKept(ctx, s)
	if err != nil || len(kept) == 0 {
		return err
	}
	leasedIn, err := m.deleteUnneeded(ctx, s, kept)
	if err != nil || len(leasedIn) == 0 {
		return err
	}
	ctx, cancel := storeparts.WithNotesTimeout(ctx)
	defer cancel()
	for group, partitions := range leasedIn {
		_ = m.FinishNotes(ctx, s.name, group, partitions) // the next Trim tries again
	}
	_, _ = m.deleteUnneeded(ctx, s, kept)
	return nil
}

// deleteUnneeded deletes the copies that are neither dead letters nor unfinished in any group. It spares copies whose
// originals are still in the log, because a concurrent Trim may be about to remove those originals. It returns, by
// group name, the partitions in which a copy's event is leased. Both kept and the result are sorted by partition.
func (m *mongoStore) deleteUnneeded(ctx context.Context, s *stream, kept []keptCommit) (leasedIn map[string][]int, err error) {
	from := slices.Repeat([]int64{math.MaxInt64}, len(s.firsts))
	to := make([]int64, len(s.firsts))
	for _, k := range kept {
		from[k.Partition] = min(from[k.Partition], k.Last)
		to[k.Partition] = max(to[k.Partition], k.Last)
	}
	firsts := s.firstSequences()
	// Read the groups after firsts, so that the list includes every group for which those copies were made.
	groups, err := m.findGroups(ctx, s, nil)
	if err != nil {
		return nil, err
	}
	needed := make(map[string]bool) // by commit ID
	leasedIn = make(map[string][]int)
	for _, g := range groups {
		progress, err := m.readProgress(ctx, g, from, to)
		if err != nil {
			return nil, err
		}
		for _, k := range kept {
			p := progress[k.Partition]
			if storeparts.InRanges(p.dead, k.Last) || storeparts.InRanges(p.open, k.Last) {
				needed[k.ID] = true
			}
			if storeparts.InRanges(p.leased, k.Last) && !slices.Contains(leasedIn[g.name], k.Partition) {
				leasedIn[g.name] = append(leasedIn[g.name], k.Partition)
			}
		}
	}
	var unneeded []string
	for _, k := range kept {
		if k.Last < firsts[k.Partition] && !needed[k.ID] {
			unneeded = append(unneeded, k.ID)
		}
	}
	if len(unneeded) == 0 {
		return leasedIn, nil
	}
	_, err = m.collections.log.DeleteMany(ctx, withID(unneeded))
	return leasedIn, m.writeError(ctx, err)
}

// keptCommit identifies a retained copy.
type keptCommit struct {
	ID        string `bson:"_id"`
	Partition int    `bson:"partition"`
	Last      int64  `bson:"last"`
}

// findSomeKept returns the next batch of retained copies, wrapping around after the last batch.
func (m *mongoStore) findSomeKept(ctx context.Context, s *stream) (kept []keptCommit, err error) {
	const limit = store.KeptPerTrim
	after := cmp.Or(s.lastKept.Swap(nil), &keptCommit{})
	log := bson.E{Key: "stream", Value: keptLog(s.log)}
	filter := anyOf(bson.A{
		bson.D{log, {Key: "partition", Value: after.Partition}, {Key: "last", Value: bson.D{{Key: "$gt", Value: after.Last}}}},
		bson.D{log, {Key: "partition", Value: bson.D{{Key: "$gt", Value: after.Partition}}}},
	})
	order := bson.D{{Key: "partition", Value: 1}, {Key: "last", Value: 1}}
	cursor, err := m.collections.log.Find(ctx, filter, options.Find().SetProjection(order).SetSort(order).SetLimit(limit).SetBatchSize(limit+1))
	if err == nil {
		err = cursor.All(ctx, &kept)
	}
	if len(kept) == limit {
		s.lastKept.Store(&kept[limit-1])
	}
	return kept, m.readError(ctx, err)
}

// CountKept implements [store.KeptCounter].
func (m *mongoStore) CountKept(ctx context.Context, name string) (int64, error) {
	ctx, err := m.begin(ctx)
	if err != nil {
		return 0, err
	}
	s, err := m.findStream(ctx, name)
	if err != nil {
		return 0, err
	}
	n, err := m.collections.log.CountDocuments(ctx, bson.D{{Key: "stream", Value: keptLog(s.log)}})
	return n, m.readError(ctx, err)
}

// groupProgress lists a group's dead letters and unfinished events in part of a partition.
type groupProgress struct {
	partition  int
	dead, open []store.Range // sorted
	leased     []store.Range // sorted; covers the whole partition
}

// readProgress returns a group's progress in each partition p, between from[p] and to[p].
func (m *mongoStore) readProgress(ctx context.Context, g *group, from, to []int64) ([]groupProgress, error) {
	progress := make([]groupProgress, g.plan.Partitions)
	err := m.updateLedgers(ctx, g, g.allPartitions(), func(u *ledgerUpdate) (changed bool, err error) {
		wanted := []store.Range{{From: from[u.partition], To: to[u.partition]}}
		p := groupProgress{partition: u.partition}
		if wanted[0].From <= wanted[0].To {
			if err := m.loadDeadLetters(ctx, u, wanted); err != nil {
				return false, err
			}
			p.dead = u.deadIn(wanted)
			if p.open, err = m.findOpen(ctx, u, wanted[0]); err != nil {
				return false, err
			}
			for run := range u.ledger.All() {
				if run.State == ledger.Leased {
					p.leased = append(p.leased, store.Range{From: run.From, To: run.To})
				}
			}
		}
		progress[u.partition] = p
		return false, nil
	})
	return progress, err
}

// FindKept implements [store.KeptFinder].
func (m *mongoStore) FindKept(ctx context.Context, r store.KeptRequest) (places []store.Place, err error) {
	if ctx, err = m.begin(ctx); err != nil {
		return nil, err
	}
	s, err := m.findStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	field := "ids"
	values := r.IDs
	if len(r.Keys) > 0 {
		field = "events.key"
		values = r.Keys
	}
	partitions := make([]int, len(s.lasts)) // listing the partitions lets MongoDB use the indexes
	for p := range partitions {
		partitions[p] = p
	}
	ends, err := aggregateAll[commitEnd](ctx, m, m.collections.log, mongo.Pipeline{
		{{Key: "$match", Value: bson.D{
			{Key: "stream", Value: keptLog(s.log)},
			{Key: "partition", Value: bson.D{{Key: "$in", Value: partitions}}},
			{Key: field, Value: bson.D{{Key: "$in", Value: values}}},
		}}},
		{{Key: "$limit", Value: r.Limit}},
		{{Key: "$project", Value: commitEndFields}},
	})
	for _, end := range ends {
		places = append(places, store.Place{Partition: end.Partition, Sequence: end.Last})
	}
	return places, err
}
