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
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// A ledger records a group's progress in one partition. This file reads ledger documents, and ledger_write.go writes
// them. Each document also carries copies of the stream and group state that a fetch needs, so that the fetch doesn't
// have to read those collections.
//
// The first read of a missing ledger creates it at the group's starting position.

// ledgerDocument holds a group's progress and dead letters in one partition. Every change replaces the whole document
// with compare-and-swap, so the progress and the dead letters change atomically.
type ledgerDocument struct {
	ID        string `bson:"_id"` // see ledgerID
	Stream    string `bson:"stream"`
	Group     string `bson:"group"`
	Partition int    `bson:"partition"`
	// Version is random, so that a writer can recognize its own write. Before lists the preceding versions, newest
	// first, which lets a writer whose reply was lost find its version even after further changes.
	Version int64   `bson:"version"`
	Before  []int64 `bson:"before"`
	Data    []byte  `bson:"data"` // the encoded ledger
	// Cursor and Frontier duplicate parts of Data for readers that don't decode it.
	Cursor   int64 `bson:"cursor"`
	Frontier int64 `bson:"frontier"`

	Dead    []deadRange `bson:"dead"`
	Pages   []pageInfo  `bson:"pages"`   // references to more dead letters
	Letters int64       `bson:"letters"` // total dead letters, including those in pages

	// ErasedAt is a copy of streamDocument.ErasedAt, kept here because every fetch reads the ledger. When it advances,
	// the process evicts the stream's cached events so that erased content is never delivered.
	ErasedAt int64 `bson:"erased_at,omitempty"`
	// Pause is the group's pause state, which every fetch must also see.
	Pause storekit.Pause `bson:"pause"`
	// Config is a hash of the group's configuration. A configuration change resets it to 0, which makes every process
	// reread the group.
	Config int64 `bson:"config,omitempty"`
	// Waiting lists the waiting rows that this version adds and removes. The rows live in another collection, so the
	// writer applies the list after the swap, and if that fails, the next readLedgers applies it. See waiting.go.
	Waiting *rowChanges `bson:"waiting,omitempty"`

	notes []note // acknowledgements from users' transactions, read along with the ledger
}

// maxVersionsBefore limits the length of ledgerDocument.Before.
const maxVersionsBefore = 16

// ledgerID starts with the group's ID and a slash, because removeGroup and readLedgersOf find ledgers and notes by that
// prefix.
func ledgerID(g *group, partition int) string { return g.id.Hex() + "/" + strconv.Itoa(partition) }

func (d *ledgerDocument) setLedger(l *ledger.Ledger) {
	d.Cursor = l.Cursor()
	d.Frontier = l.Frontier()
	d.Data, _ = l.MarshalBinary() // never fails
}

func (d *ledgerDocument) decodeLedger() (*ledger.Ledger, error) {
	return storeparts.DecodeLedger(d.Data, d.Cursor, d.Partition)
}

// readLedgers returns a group's ledgers in the order of partitions, creating any that are missing. It also reads the
// transactional acknowledgements (notes.go) in the given ranges.
func (m *mongoStore) readLedgers(ctx context.Context, g *group, partitions []int, notes ...delivery.Range) ([]*ledgerDocument, error) {
	documents, err := m.readLedgersIn(ctx, m.collections.ledgers, g, partitions, notes)
	if err != nil {
		return nil, err
	}
	return documents, m.applyRows(ctx, documents...)
}

// readLedgersIn is like readLedgers, but does not apply ledgerDocument.Waiting. It takes the collection so that the
// caller can choose the read concern.
func (m *mongoStore) readLedgersIn(
	ctx context.Context, ledgers *mongo.Collection, g *group, partitions []int, notes []delivery.Range,
) ([]*ledgerDocument, error) {
	for _, p := range partitions {
		if err := g.stream.checkPartition(p); err != nil {
			return nil, err
		}
	}
	const maxCreations = 2 // a failed insert gets one retry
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

// findLedgers returns the ledgers in the order of partitions, with nil for each missing ledger.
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

// checkGroupExists rereads a group. It returns an error if the group or its stream was deleted, even if the name has
// since been reused.
func (m *mongoStore) checkGroupExists(ctx context.Context, g *group) (*group, error) {
	current, err := m.findGroup(ctx, g.stream, g.name)
	if errors.Is(err, storeparts.ErrNoGroup) {
		s, noStream := m.findStream(ctx, g.stream.name)
		if noStream == nil && s != g.stream {
			noStream = storeparts.ErrNoStream // the stream was deleted and recreated
		}
		return nil, cmp.Or(noStream, err)
	}
	if err == nil && current.id != g.id {
		return nil, storeparts.ErrNoGroup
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
	if err == nil || onlyDuplicates(err) || m.mayHaveWritten(ctx, err) {
		return nil // the caller rereads the ledgers to see which exist
	}
	return m.writeError(ctx, err)
}

// findLedger returns the ledger with this ID, or an empty document if it is missing. Like readLedgers, it applies
// ledgerDocument.Waiting.
func (m *mongoStore) findLedger(ctx context.Context, id string) (*ledgerDocument, error) {
	d := new(ledgerDocument)
	if err := m.collections.ledgers.FindOne(ctx, bson.D{{Key: "_id", Value: id}}).Decode(d); err != nil && !errors.Is(err, mongo.ErrNoDocuments) {
		return nil, m.readError(ctx, err)
	}
	return d, m.applyRows(ctx, d)
}
