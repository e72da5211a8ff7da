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
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// An erasure writes to commits, to the ledgers of all groups, and to pages of dead letters. If it ends after the commits, a repeated call
// finds no event with the key, although a dead letter may still say "the card of ada was declined". So an erasure first records its ranges in
// the document of the stream, and removes the record last. Each erasure, and Confirm, finishes all erasures that have a record.

// pendingErasures has the part of a stream's document that lists unfinished erasures. Each record is the field Ranges of its request, as JSON.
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
	commits, err := m.findToErase(ctx, s, r.Ranges) // to count them before another call can finish this erasure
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

// Confirm implements [store.Confirmer]. It finishes the erasures that were interrupted.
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

// recordErasure returns the records of all unfinished erasures, with the new one.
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

// finishErasures does all steps of the erasures. Any number of processes may do so at once.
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

// eraseRanges first removes the content of the events, and then tells all processes to forget what they have in memory. In the other order, they
// could read it again.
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

// findToErase returns the commits that have the events, and the copies that Trim has kept.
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

// countContent returns how many events in the ranges still have their content. After an interrupted Trim, two commits can have the same event.
func countContent(commits []*commit, ranges map[int][]store.Range) int64 {
	found := make(map[eventRange]bool)
	for _, c := range commits {
		for sequence := c.First; sequence <= c.Last; sequence++ {
			if c.Events[sequence-c.First].Payload != "" && storekit.InRanges(ranges[c.Partition], sequence) {
				found[eventRange{c.Partition, sequence, sequence}] = true
			}
		}
	}
	return int64(len(found))
}

// eraseEvents removes the content of the events in the ranges, and reports whether there was any.
func (c *commit) eraseEvents(ranges []store.Range) (isChanged bool) {
	for sequence := c.First; sequence <= c.Last; sequence++ {
		if e := &c.Events[sequence-c.First]; e.Payload != "" && storekit.InRanges(ranges, sequence) {
			e.Key = ""
			e.Metadata = nil
			e.Payload = ""
			isChanged = true
		}
	}
	return isChanged
}

// finishErased ends the events for all groups, and removes their dead letters.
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
			u.rows, _, err = waiting.Finish(ctx, u.ledger, waitingRows{m}, storekit.LedgerRanges(selected))
			return true, err
		})
		if err != nil && !errors.Is(err, storekit.ErrNoGroup) { // somebody may have just deleted the group
			return err
		}
	}
	return m.deleteLeftPages(ctx, groups, ranges)
}

// deleteLeftPages deletes the pages that still have dead letters of erased events. No ledger names them: changes that were interrupted, or that came
// too late, have left them.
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
