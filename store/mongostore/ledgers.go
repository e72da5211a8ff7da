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
)

// This file defines the document of a ledger, and reads it; ledger_write.go writes it. Beside the ledger, the document
// has copies of all that a fetch must know of its stream and group, so that a fetch reads only one collection.
//
// A missing ledger is created by the first read, at the position where its group began.
//
// The document is a stored format, which processes of earlier releases read and replace whole. So keep the names and meanings of its fields, and
// expect that such a process drops a field that you add.

// ledgerDocument has the progress of a group in one partition, and its dead letters. A change of these replaces the whole document, and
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
	// Cursor and Frontier are in Data, too. They serve readers that do not or cannot decode it.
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

// ledgerID begins with the ID of the group and a slash. Deletions and surveys find ledgers and notes by that prefix.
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
	const maxCreations = 2 // the reply to the first may be lost
	for creations := 0; ; creations++ {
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
		if creations == maxCreations {
			return nil, fmt.Errorf("%w: the group's ledgers are being deleted", rheo.ErrRefused)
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
		isNote := found[i].Note.Sequence != 0 // ledgers and notes share the collection, and only a note has a sequence
		if isNote {
			notesOf[d.Partition] = append(notesOf[d.Partition], found[i].Note)
		} else {
			documents[index[d.Partition]] = d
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
	current, err := m.findGroup(ctx, g.stream, g.name)
	if errors.Is(err, storekit.ErrNoGroup) {
		s, noStream := m.findStream(ctx, g.stream.name)
		if noStream == nil && s != g.stream {
			noStream = storekit.ErrNoStream // there is a new one with the same name
		}
		return nil, cmp.Or(noStream, err)
	}
	if err == nil && current.id != g.id {
		return nil, storekit.ErrNoGroup
	}
	return current, err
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

// findLedger returns a ledger by its ID, or an empty document. Like readLedgers, it applies ledgerDocument.Waiting.
func (m *mongoStore) findLedger(ctx context.Context, id string) (*ledgerDocument, error) {
	d := new(ledgerDocument)
	if err := m.collections.ledgers.FindOne(ctx, bson.D{{Key: "_id", Value: id}}).Decode(d); err != nil && !errors.Is(err, mongo.ErrNoDocuments) {
		return nil, m.readError(ctx, err)
	}
	return d, m.applyRows(ctx, d)
}
