package mongostore

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// A trim reads the ledgers and writes the stream's document, while a seek or replay reads that document and writes
// ledgers. Without a transaction, both could succeed and leave the group needing events that are gone. To prevent that,
// the stream's document has a fencing token, called the fence:
//
//	a seek                                   a trim
//	1. reads the ledger                      1. reads the fence
//	2. changes the fence, and reads where    2. reads the ledgers, and gives them new versions
//	   the log starts                           if a seek set the fence
//	3. swaps the ledger                      3. advances the log's start if the fence is unchanged
//
// If the seek changes the fence before the trim starts, the trim either sees the new ledger or makes the seek's swap
// fail. If the fence changes during the trim, the trim fails, and if it changes afterwards, the seek sees the log's new
// start. The losing call starts over. No lock is involved, so a killed process blocks nobody.

var errTrimOutdated = errors.New("the stream has changed during the trim")

func setFence(isReopening bool) bson.D {
	return setFields(bson.E{Key: "fence", Value: rand.Text()}, bson.E{Key: "reopening", Value: isReopening})
}

// limitTrim narrows r to what the stream's settings and the groups' cursors allow. It is the trim's step 2 in the table
// above, so it may also write ledgers.
func (m *mongoStore) limitTrim(ctx context.Context, d *streamDocument, groups []*group, r store.TrimRequest) (store.TrimRequest, error) {
	config, err := d.decodeConfig()
	if err != nil {
		return r, err
	}
	now, err := m.now(ctx)
	if err != nil {
		return r, err
	}
	var cursors []storeparts.GroupCursor
	for _, g := range groups {
		idle := now.Sub(g.seenAt)
		err := m.updateLedgers(ctx, g, g.allPartitions(), func(u *ledgerUpdate) (bool, error) {
			cursors = append(cursors, storeparts.GroupCursor{Partition: u.partition, Sequence: u.ledger.Cursor(), Idle: idle})
			return d.IsReopening, nil
		})
		if errors.Is(err, storeparts.ErrNoGroup) {
			return r, errTrimOutdated
		}
		if err != nil {
			return r, err
		}
	}
	return storeparts.LimitTrim(r, config.decoded.StreamConfig, cursors), nil
}

// fenceTrims changes the fence, which restarts any trim in progress, and returns the stream's document.
func (m *mongoStore) fenceTrims(ctx context.Context, s *stream) (*streamDocument, error) {
	var d streamDocument
	err := m.collections.streams.FindOneAndUpdate(ctx, selectStream(s.name, s.log), setFence(true),
		options.FindOneAndUpdate().SetReturnDocument(options.After)).Decode(&d)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil, m.forgetStream(s.log)
	}
	if err != nil {
		return nil, m.readError(ctx, err) // not ambiguous, since callers never see the fence
	}
	return &d, nil
}

// fenceReopening is step 2 of a seek or replay. It reports whether the log still starts where w assumes.
func (g *groupStorage) fenceReopening(ctx context.Context, w *delivery.Write) (isCurrent bool, err error) {
	// Reopening dead letters (c.Dead) needs no fence, because a trim retains their events.
	reopensFinished := func(c *delivery.Change) bool { return len(c.Revived) > 0 && len(c.Dead) == 0 }
	if !slices.ContainsFunc(w.Changes, reopensFinished) {
		return true, nil
	}
	d, err := g.fenceTrims(ctx, g.group.stream)
	if err != nil {
		return false, err
	}
	isTrimmed := func(c *delivery.Change) bool { return c.First < d.first(c.Partition) }
	return !slices.ContainsFunc(w.Changes, isTrimmed), nil
}

// fenceNewGroup makes sure that every later trim sees a newly created group. If a trim has already removed the group's
// starting position, the group starts at the first remaining event instead.
func (m *mongoStore) fenceNewGroup(ctx context.Context, g *group) error {
	d, err := m.fenceTrims(ctx, g.stream)
	if err != nil {
		return err
	}
	trimmed := slices.DeleteFunc(g.allPartitions(), func(p int) bool { return g.startAfter[p] >= d.first(p)-1 })
	return m.updateLedgers(ctx, g, trimmed, func(u *ledgerUpdate) (bool, error) {
		hasStarted := u.ledger.Cursor() != g.startAfter[u.partition]
		if hasStarted {
			return false, nil
		}
		u.ledger = ledger.New(d.first(u.partition) - 1)
		return true, nil
	})
}
