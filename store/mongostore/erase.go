package mongostore

import (
	"context"
	"maps"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// Erase implements [rheo.Store]. It first removes the content of the events, and then writes to the ledger of each group that its
// consumers must forget what they have in memory.
func (m *mongoStore) Erase(ctx context.Context, r store.EraseRequest) (erased int64, err error) {
	if ctx, err = m.begin(ctx); err != nil {
		return 0, err
	}
	s, err := m.findSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return 0, err
	}
	now, err := m.now(ctx)
	if err != nil {
		return 0, err
	}
	at := max(now.UnixMicro(), s.erasedAt.Load()+1)
	update := bson.D{{Key: "$max", Value: bson.D{{Key: "erased_at", Value: at}}}}
	_, err = m.collections.streams.UpdateOne(ctx, selectStream(s.name, s.log), update)
	if err != nil {
		return 0, m.writeError(ctx, err)
	}
	erased, err = m.eraseEvents(ctx, s, r.Ranges)
	s.noteErased(at)
	if err == nil {
		err = m.finishErased(ctx, s, r.Ranges, at)
	}
	return erased, addDoubt(err, true)
}

// eraseEvents removes the content of the events, also of those that Trim has kept.
func (m *mongoStore) eraseEvents(ctx context.Context, s *stream, ranges map[int][]store.Range) (erased int64, err error) {
	var filters bson.A
	for p, selected := range ranges {
		for _, r := range selected {
			for _, log := range []string{s.log, keptLog(s.log)} {
				filters = append(filters, eventRange{p, r.From, r.To}.selectCommits(log))
			}
		}
	}
	if len(filters) == 0 {
		return 0, nil
	}
	commits, err := m.findCommitsWhere(ctx, anyOf(filters), options.Find())
	for i := 0; i < len(commits) && err == nil; i++ {
		count := int64(0)
		err = m.editCommit(ctx, commits[i], func(c *commit) bool {
			n := c.eraseEvents(ranges[c.Partition])
			count = max(count, n) // if a reply was lost, nothing is left the second time
			return n > 0
		})
		erased += count
	}
	return erased, err
}

// eraseEvents removes the content of the events in the ranges, and returns of how many.
func (c *commit) eraseEvents(ranges []store.Range) (erased int64) {
	for sequence := c.First; sequence <= c.Last; sequence++ {
		if e := &c.Events[sequence-c.First]; e.Payload != "" && storekit.InRanges(ranges, sequence) {
			e.Key, e.Metadata, e.Payload = "", nil, ""
			erased++
		}
	}
	return erased
}

// finishErased ends the events for all groups, and removes their dead letters.
func (m *mongoStore) finishErased(ctx context.Context, s *stream, ranges map[int][]store.Range, at int64) error {
	groups, err := m.findGroups(ctx, s, nil)
	for i := 0; i < len(groups) && err == nil; i++ {
		err = m.updateLedgers(ctx, groups[i], slices.Sorted(maps.Keys(ranges)), func(u *ledgerUpdate) (bool, error) {
			selected := ranges[u.partition]
			if err := m.loadDeadLetters(ctx, u, selected); err != nil {
				return false, err
			}
			u.removeDeadLetters(selected)
			u.new.ErasedAt = max(u.new.ErasedAt, at)
			var err error
			u.rows, _, err = waiting.Finish(ctx, u.ledger, waitingRows{m}, storekit.LedgerRanges(selected))
			return true, err
		})
	}
	return err
}
