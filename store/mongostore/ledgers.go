package mongostore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file reads and writes ledgers. MongoDB has no locks that a client can hold, so each change is a compare and
// swap:
//
//	read the ledger       it has version 71
//	change it in memory   it gets the random version 508
//	replace it            only if it still has version 71; if not, read it again
//
// If the reply to the replacement is lost, the writer looks for 508 among the document's versions, and so knows whether
// it has won.

// ledgerDocument has the progress of a group in one partition, and its dead letters. Each change replaces the whole document, and
// only if it still has the version that was read. So a change and its dead letters are one atomic step.
type ledgerDocument struct {
	ID        string `bson:"_id"` // ledgerID
	Stream    string `bson:"stream"`
	Group     string `bson:"group"`
	Partition int    `bson:"partition"`
	// Version is random, so that a writer recognizes what it has written. Before has the versions before it, the latest first. With
	// them a writer that lost the reply finds its own version even if others have changed the document since.
	Version int64   `bson:"version"`
	Before  []int64 `bson:"before"`
	Data    []byte  `bson:"data"` // the ledger
	// Cursor and Frontier are in Data, too. They are here for people who look at the collection.
	Cursor   int64 `bson:"cursor"`
	Frontier int64 `bson:"frontier"`

	Dead    []deadRange `bson:"dead"`
	Pages   []pageInfo  `bson:"pages"`   // where to find more dead letters
	Letters int64       `bson:"letters"` // the number of all dead letters

	// ErasedAt is a copy of streamDocument.ErasedAt, the time of the last Erase. It is here because each fetch reads the ledger. If the
	// time has advanced, the process drops the stream's events from its cache, so that it delivers no erased content.
	ErasedAt int64 `bson:"erased_at,omitempty"`
	// Pause is the pause of the group. It is here for the same reason.
	Pause storekit.Pause `bson:"pause"`
	// Config is a hash of the group's configuration. Whoever changes that sets it to 0, so that each process reads the group again.
	Config int64 `bson:"config,omitempty"`
	// Waiting lists the waiting rows that this version adds and removes. They are in another collection, so the swap cannot change them.
	// The writer applies the list after the swap. If it fails, the next readLedgers does; see waiting.go.
	Waiting *rowChanges `bson:"waiting,omitempty"`

	notes []note // acknowledgements by users' transactions, read together with the ledger
}

// maxVersionsBefore is the number of versions in ledgerDocument.Before.
const maxVersionsBefore = 16

func ledgerID(g *group, partition int) string { return g.id.Hex() + "/" + strconv.Itoa(partition) }

func (d *ledgerDocument) setLedger(l *ledger.Ledger) {
	d.Cursor = l.Cursor()
	d.Frontier = l.Frontier()
	d.Data, _ = l.MarshalBinary() // never fails
}

func (d *ledgerDocument) decodeLedger() (*ledger.Ledger, error) {
	return storekit.DecodeLedger(d.Data, d.Cursor, d.Partition)
}

// readLedgers returns the ledgers of a group for the partitions, in this order. If a ledger does not exist yet, it creates it.
// It also reads the notes in the ranges.
func (m *mongoStore) readLedgers(ctx context.Context, g *group, partitions []int, notes ...delivery.Range) ([]*ledgerDocument, error) {
	documents, err := m.readLedgersIn(ctx, m.collections.ledgers, g, partitions, notes)
	if err != nil {
		return nil, err
	}
	return documents, m.applyRows(ctx, documents...)
}

// readLedgersIn is like readLedgers, but does not apply ledgerDocument.Waiting. It takes the collection so that the caller can
// choose the read concern.
func (m *mongoStore) readLedgersIn(
	ctx context.Context, ledgers *mongo.Collection, g *group, partitions []int, notes []delivery.Range,
) ([]*ledgerDocument, error) {
	for _, p := range partitions {
		if err := g.stream.checkPartition(p); err != nil {
			return nil, err
		}
	}
	for tries := 1; ; tries++ {
		documents, err := m.findLedgers(ctx, ledgers, g, partitions, notes)
		if err != nil {
			return nil, err
		}
		var missing []int
		for i, d := range documents {
			if d == nil {
				missing = append(missing, partitions[i])
			}
		}
		if len(missing) == 0 {
			return documents, nil
		}
		if tries > 2 {
			return nil, fmt.Errorf("%w: somebody deletes the ledgers of the group", rheo.ErrRefused)
		}
		if _, err := m.checkGroupExists(ctx, g); err != nil {
			return nil, err
		}
		if err := m.createLedgers(ctx, g, missing); err != nil {
			return nil, err
		}
	}
}

// findLedgers returns the ledgers for the partitions, in this order. If a ledger does not exist, it returns nil in its place.
func (m *mongoStore) findLedgers(
	ctx context.Context, ledgers *mongo.Collection, g *group, partitions []int, notes []delivery.Range,
) ([]*ledgerDocument, error) {
	ids := make([]string, len(partitions))
	index := make(map[int]int, len(partitions))
	for i, p := range partitions {
		ids[i] = ledgerID(g, p)
		index[p] = i
	}
	notes = slices.DeleteFunc(slices.Clone(notes), func(r delivery.Range) bool { return !slices.Contains(partitions, r.Partition) })
	var found []struct {
		Ledger ledgerDocument `bson:",inline"`
		Note   note           `bson:",inline"`
	}
	cursor, err := ledgers.Find(ctx, selectLedgers(g, ids, notes), options.Find().SetBatchSize(int32(len(ids))+store.MaxBatch))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	documents := make([]*ledgerDocument, len(partitions))
	notesOf := make(map[int][]note)
	for i := range found {
		d := &found[i].Ledger
		// Ledgers and notes share the collection, and only a note has a sequence.
		if found[i].Note.Sequence == 0 {
			documents[index[d.Partition]] = d
		} else {
			notesOf[d.Partition] = append(notesOf[d.Partition], found[i].Note)
		}
	}
	for _, d := range documents {
		if d != nil {
			d.notes = notesOf[d.Partition]
		}
	}
	return documents, nil
}

// checkGroupExists reads a group again. It returns an error if somebody has deleted the group or its stream, even if the name has a new one.
func (m *mongoStore) checkGroupExists(ctx context.Context, g *group) (*group, error) {
	now, err := m.findGroup(ctx, g.stream, g.name)
	if errors.Is(err, storekit.ErrNoGroup) {
		s, noStream := m.findStream(ctx, g.stream.name)
		if noStream == nil && s != g.stream {
			noStream = storekit.ErrNoStream // there is a new one with the same name
		}
		return nil, cmp.Or(noStream, err)
	}
	if err == nil && now.id != g.id {
		return nil, storekit.ErrNoGroup
	}
	return now, err
}

func (m *mongoStore) createLedgers(ctx context.Context, g *group, partitions []int) error {
	documents := make([]*ledgerDocument, len(partitions))
	for i, p := range partitions {
		documents[i] = &ledgerDocument{
			ID: ledgerID(g, p), Stream: g.stream.name, Group: g.name, Partition: p,
			Version: newToken(), Before: []int64{}, Dead: []deadRange{}, Pages: []pageInfo{}, ErasedAt: g.stream.erasedAt.Load(),
			Config: hashConfig(g.encodeConfig()),
		}
		documents[i].setLedger(ledger.New(g.startAfter[p]))
	}
	_, err := m.collections.ledgers.InsertMany(ctx, documents, options.InsertMany().SetOrdered(false))
	if err == nil || onlyDuplicates(err) || m.mayBeDone(ctx, err) {
		return nil // the caller reads them and sees which exist
	}
	return m.writeError(ctx, err)
}

// ledgerUpdate is a change of one ledger. Change the ledger and the dead letters of new, and then write it.
type ledgerUpdate struct {
	partition int
	old, new  *ledgerDocument
	ledger    *ledger.Ledger
	rows      *waiting.Write
	newPages  []*pageDocument
	oldPages  []pageInfo // pages to delete after new was written
	written   bool       // false if another process has changed the ledger first
}

func newLedgerUpdate(old *ledgerDocument, l *ledger.Ledger) *ledgerUpdate {
	changed := *old
	changed.Version = newToken()
	changed.notes = nil
	changed.Before = append([]int64{old.Version}, old.Before[:min(len(old.Before), maxVersionsBefore-1)]...)
	changed.Dead = slices.Clone(old.Dead)
	changed.Pages = slices.Clone(old.Pages)
	return &ledgerUpdate{partition: old.Partition, old: old, new: &changed, ledger: l}
}

// ledgerChange changes a ledger, and reports whether it did. It can be called more than once for a partition, and the last call
// counts.
type ledgerChange func(u *ledgerUpdate) (changed bool, err error)

// updateLedgers changes the ledgers of the partitions. It reads all of them with one command and writes the changed ones with
// another one. If another process changes some of them in between, it reads these again.
func (m *mongoStore) updateLedgers(ctx context.Context, g *group, partitions []int, change ledgerChange) error {
	var delay backoff
	someWritten := false
	for len(partitions) > 0 {
		updates, err := m.prepareUpdates(ctx, g, partitions, change)
		if err == nil {
			err = m.writeLedgers(ctx, updates)
		}
		if err == nil {
			partitions = nil
			for _, u := range updates {
				if u.written {
					someWritten = true
					m.deletePages(ctx, u.oldPages)
				} else {
					partitions = append(partitions, u.partition)
				}
			}
		}
		if len(partitions) > 0 && (err == nil || errors.Is(err, errPageDeleted)) {
			err = delay.wait(ctx)
		}
		if err != nil {
			return markAmbiguous(err, someWritten)
		}
	}
	return nil
}

// prepareUpdates reads the ledgers of the partitions, and returns an update for each that change has changed.
func (m *mongoStore) prepareUpdates(ctx context.Context, g *group, partitions []int, change ledgerChange) ([]*ledgerUpdate, error) {
	documents, err := m.readLedgers(ctx, g, partitions)
	if err != nil {
		return nil, err
	}
	var updates []*ledgerUpdate
	for _, d := range documents {
		l, err := d.decodeLedger()
		if err != nil {
			return nil, err
		}
		u := newLedgerUpdate(d, l)
		changed, err := change(u)
		if err != nil {
			return nil, err
		}
		if changed {
			updates = append(updates, u)
		}
	}
	return updates, nil
}

// writeLedgers writes the ledgers that nobody else has changed since they were read, and sets written for these. It returns an
// error only if nothing was written, or if it is unknown what was written.
func (m *mongoStore) writeLedgers(ctx context.Context, updates []*ledgerUpdate) error {
	if len(updates) == 0 {
		return nil
	}
	if err := m.insertPages(ctx, updates); err != nil {
		return err
	}
	if err := m.insertRows(ctx, updates); err != nil {
		return err
	}
	if err := m.swapLedgers(ctx, updates); err != nil {
		return err
	}
	return m.finishRows(ctx, updates)
}

// swapLedgers replaces the documents, and sets written. If a reply is lost, it sends the command again. That is safe, because a
// document that was replaced no longer has the old version.
func (m *mongoStore) swapLedgers(ctx context.Context, updates []*ledgerUpdate) error {
	for lostReplies := 0; ; lostReplies++ {
		count, err := m.replaceLedgers(ctx, updates)
		switch {
		case err == nil && count == len(updates):
			for _, u := range updates {
				u.written = true
			}
			return nil
		case err == nil && lostReplies > 0: // the count omits what an earlier try has written
			return m.findWritten(ctx, updates, len(updates))
		case err == nil && count == 0: // other processes have changed all ledgers first
			return nil
		case err == nil:
			return m.findWritten(ctx, updates, count)
		case !m.mayBeDone(ctx, err): // a definite failure, but an earlier try or a part of this one may have been written
			return markAmbiguous(m.writeError(ctx, err), lostReplies > 0 || len(updates) > 1)
		case lostReplies == maxLostReplies || hasConcernError(err):
			return m.writeError(ctx, err)
		}
	}
}

// replaceLedgers replaces the documents that still have the version that was read, with one command, and returns how many.
func (m *mongoStore) replaceLedgers(ctx context.Context, updates []*ledgerUpdate) (int, error) {
	models := make([]mongo.WriteModel, len(updates))
	for i, u := range updates {
		u.new.setLedger(u.ledger)
		models[i] = mongo.NewReplaceOneModel().
			SetFilter(bson.D{{Key: "_id", Value: u.old.ID}, {Key: "version", Value: u.old.Version}}).SetReplacement(u.new)
	}
	result, err := m.collections.ledgers.BulkWrite(ctx, models, options.BulkWrite().SetOrdered(false))
	if err != nil {
		return 0, err
	}
	return int(result.MatchedCount), nil
}

// findWritten finds out which of the updates were written, and sets written for these. No more than atMost were written.
// If others have changed a ledger so often that it can no longer tell, the error is [rheo.ErrAmbiguous].
func (m *mongoStore) findWritten(ctx context.Context, updates []*ledgerUpdate, atMost int) error {
	ids := make([]string, len(updates))
	byID := make(map[string]*ledgerUpdate, len(updates))
	for i, u := range updates {
		ids[i] = u.old.ID
		byID[u.old.ID] = u
	}
	var found []ledgerDocument
	cursor, err := m.collections.ledgers.Find(ctx, withID(ids),
		options.Find().SetProjection(bson.D{{Key: "version", Value: 1}, {Key: "before", Value: 1}}).SetBatchSize(int32(len(ids))+1))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil {
		return markAmbiguous(m.readError(ctx, err), true)
	}
	written := 0
	hasForgotten := false
	for i := range found {
		d := &found[i]
		u := byID[d.ID]
		u.written = d.knowsVersion(u.new.Version)
		if u.written {
			written++
		} else if len(d.Before) == maxVersionsBefore && !d.knowsVersion(u.old.Version) {
			hasForgotten = true
		}
	}
	if hasForgotten && written < atMost {
		return fmt.Errorf("%w: other processes have changed the group too often to tell whether this change was stored; repeat it", rheo.ErrAmbiguous)
	}
	return nil
}

func (d *ledgerDocument) knowsVersion(version int64) bool {
	return d.Version == version || slices.Contains(d.Before, version)
}
