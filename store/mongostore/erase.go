package mongostore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/waiting"
)

// An erasure modifies commits, every group's ledgers, and pages of dead letters. If it were interrupted after the
// commits, a retry would find no events with the key, even though a dead letter might still say "Ada's card was
// declined". An erasure therefore starts by recording its ranges in the stream's document, and removes that record
// last. Erase and Confirm both finish every recorded erasure.

// pendingErasures is the part of a stream's document that lists unfinished erasures. Each record is a request's Ranges,
// encoded as JSON.
type pendingErasures struct {
	Records []string `bson:"erasures"`
}

// Erase implements [rheo.Store].
func (m *mongoStore) Erase(ctx context.Context, r store.EraseRequest) (erased int64, err error) {
	if ctx, err = m.begin(ctx); err != nil {
		return 0, err
	}
	s, err := m.findSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return 0, err
	}
	// Read the events for the count first, because any call may finish this erasure once it is recorded.
	commits, err := m.findToErase(ctx, s, r.Ranges)
	if err != nil {
		return 0, err
	}
	records, err := m.recordErasure(ctx, s, r.Ranges)
	if err != nil {
		return 0, err
	}
	if err := m.finishErasures(ctx, s, records); err != nil {
		return 0, markAmbiguous(err, true)
	}
	return countContent(commits, r.Ranges), nil
}

// Confirm implements [store.Confirmer]. It finishes interrupted erasures.
func (m *mongoStore) Confirm(ctx context.Context, name string) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	s, err := m.findStream(ctx, name)
	if err != nil {
		return err
	}
	var found pendingErasures
	err = m.collections.streams.FindOne(ctx, selectStream(s.name, s.log)).Decode(&found)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return m.forgetStream(s.log)
	}
	if err != nil || len(found.Records) == 0 {
		return m.readError(ctx, err)
	}
	return markAmbiguous(m.finishErasures(ctx, s, found.Records), true)
}

// recordErasure records a new erasure, and returns the records of all unfinished erasures, including the new one.
func (m *mongoStore) recordErasure(ctx context.Context, s *stream, ranges map[int][]store.Range) ([]string, error) {
	record, err := json.Marshal(ranges)
	if err != nil {
		return nil, err
	}
	update := bson.D{{Key: "$addToSet", Value: bson.D{{Key: "erasures", Value: string(record)}}}}
	var found pendingErasures
	err = m.collections.streams.FindOneAndUpdate(ctx, selectStream(s.name, s.log), update,
		options.FindOneAndUpdate().SetReturnDocument(options.After)).Decode(&found)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil, m.forgetStream(s.log)
	}
	return found.Records, m.writeError(ctx, err)
}

// finishErasures carries out the recorded erasures. Several processes may safely do so at once.
func (m *mongoStore) finishErasures(ctx context.Context, s *stream, records []string) error {
	for _, record := range records {
		var ranges map[int][]store.Range
		if err := json.Unmarshal([]byte(record), &ranges); err != nil {
			return fmt.Errorf("%w: cannot decode the field erasures of the stream; remove it, and erase again: %w", rheo.ErrRefused, err)
		}
		if err := m.eraseRanges(ctx, s, ranges); err != nil {
			return err
		}
		update := bson.D{{Key: "$pull", Value: bson.D{{Key: "erasures", Value: record}}}}
		if _, err := m.collections.streams.UpdateOne(ctx, selectStream(s.name, s.log), update); err != nil {
			return m.writeError(ctx, err)
		}
	}
	return nil
}

// eraseRanges removes the events' content before it tells processes to clear their caches. In the opposite order, a
// process could cache the content again.
func (m *mongoStore) eraseRanges(ctx context.Context, s *stream, ranges map[int][]store.Range) error {
	for range 2 { // a trim may copy an event during the first pass; see deleteErasedCopies
		if err := m.eraseContent(ctx, s, ranges); err != nil {
			return err
		}
	}
	now, err := m.now(ctx)
	if err != nil {
		return err
	}
	at := max(now.UnixMicro(), s.erasedAt.Load()+1)
	s.noteErased(at)
	update := bson.D{{Key: "$max", Value: bson.D{{Key: "erased_at", Value: at}}}}
	if _, err := m.collections.streams.UpdateOne(ctx, selectStream(s.name, s.log), update); err != nil {
		return m.writeError(ctx, err)
	}
	return m.finishErased(ctx, s, ranges, at)
}

func (m *mongoStore) eraseContent(ctx context.Context, s *stream, ranges map[int][]store.Range) error {
	commits, err := m.findToErase(ctx, s, ranges)
	if err != nil {
		return err
	}
	for _, c := range commits {
		if err := m.editCommit(ctx, c, func(c *commit) bool { return c.eraseEvents(ranges[c.Partition]) }); err != nil {
			return err
		}
	}
	return nil
}

// findToErase returns the commits that overlap the ranges, including retained copies.
func (m *mongoStore) findToErase(ctx context.Context, s *stream, ranges map[int][]store.Range) ([]*commit, error) {
	var filters bson.A
	for p, selected := range ranges {
		if err := s.checkPartition(p); err != nil {
			return nil, err
		}
		for _, r := range selected {
			for _, log := range []string{s.log, keptLog(s.log)} {
				filters = append(filters, eventRange{p, r.From, r.To}.selectCommits(log))
			}
		}
	}
	if len(filters) == 0 {
		return nil, nil
	}
	return m.findCommitsWhere(ctx, anyOf(filters), options.Find())
}

// countContent counts the events in the ranges that still have content. It deduplicates them, because after an
// interrupted Trim an event can be both in the log and in a retained copy.
func countContent(commits []*commit, ranges map[int][]store.Range) int64 {
	found := make(map[eventRange]bool)
	for _, c := range commits {
		for sequence := c.First; sequence <= c.Last; sequence++ {
			if c.Events[sequence-c.First].Payload != "" && storeparts.InRanges(ranges[c.Partition], sequence) {
				found[eventRange{c.Partition, sequence, sequence}] = true
			}
		}
	}
	return int64(len(found))
}

// eraseEvents clears the events in the ranges, and reports whether any of them had content.
func (c *commit) eraseEvents(ranges []store.Range) (isChanged bool) {
	for sequence := c.First; sequence <= c.Last; sequence++ {
		if e := &c.Events[sequence-c.First]; e.Payload != "" && storeparts.InRanges(ranges, sequence) {
			e.Key = ""
			e.Metadata = nil
			e.Payload = ""
			isChanged = true
		}
	}
	return isChanged
}

// finishErased marks the erased events as finished in every group, and removes their dead letters.
func (m *mongoStore) finishErased(ctx context.Context, s *stream, ranges map[int][]store.Range, at int64) error {
	groups, err := m.findGroups(ctx, s, nil)
	if err != nil {
		return err
	}
	for _, g := range groups {
		err := m.updateLedgers(ctx, g, slices.Sorted(maps.Keys(ranges)), func(u *ledgerUpdate) (bool, error) {
			selected := ranges[u.partition]
			if err := m.loadDeadLetters(ctx, u, selected); err != nil {
				return false, err
			}
			u.removeDeadLetters(selected)
			u.new.ErasedAt = max(u.new.ErasedAt, at)
			var err error
			u.rows, _, err = waiting.Finish(ctx, u.ledger, waitingRows{m}, storeparts.LedgerRanges(selected))
			return true, err
		})
		if err != nil && !errors.Is(err, storeparts.ErrNoGroup) { // the group may just have been deleted
			return err
		}
	}
	return m.deleteLeftPages(ctx, groups, ranges)
}

// deleteLeftPages deletes any pages that still contain dead letters of the erased events. Such pages are left over from
// interrupted or conflicting writes, and no ledger refers to them.
func (m *mongoStore) deleteLeftPages(ctx context.Context, groups []*group, ranges map[int][]store.Range) error {
	var filters bson.A
	for p, selected := range ranges {
		if len(groups) == 0 || len(selected) == 0 {
			continue
		}
		var ledgers, letters bson.A
		for _, g := range groups {
			ledgers = append(ledgers, ledgerID(g, p))
		}
		for _, r := range selected {
			overlaps := bson.D{{Key: "from", Value: bson.D{{Key: "$lte", Value: r.To}}}, atLeast("to", r.From)}
			letters = append(letters, bson.D{{Key: "dead", Value: bson.D{{Key: "$elemMatch", Value: overlaps}}}})
		}
		filters = append(filters, bson.D{{Key: "ledger", Value: bson.D{{Key: "$in", Value: ledgers}}}, {Key: "$or", Value: letters}})
	}
	if len(filters) == 0 {
		return nil
	}
	_, err := m.collections.deadLetters.DeleteMany(ctx, anyOf(filters))
	return m.writeError(ctx, err)
}
