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
	"github.com/rheo-go/rheo/store/storekit"
)

// A trim reads the ledgers, and writes the document of the stream. A seek or a replay reads that document, and writes
// ledgers. Without a transaction, both could succeed, and the group would need events that are gone. So the stream has
// a fencing token, its fence:
//
//	a seek                                   a trim
//	1. reads the ledger                      1. reads the fence
//	2. changes the fence, and reads where    2. reads the ledgers. If a seek has set the fence, it also gives
//	   the log begins                           them new versions
//	3. swaps the ledger                      3. raises the first sequences, if the fence is unchanged
//
// If the seek changes the fence before the trim, the trim either reads the new ledger, or makes its swap fail. If it
// does so during the trim, the trim fails. Afterwards, the seek sees the new beginning. The call that fails begins
// again, so a killed process leaves nothing that others wait for.

var errTrimOutdated = errors.New("the stream has changed during the trim")

// setFence returns an update that gives a stream a new fence.
func setFence(isReopening bool) bson.D {
	return setFields(bson.E{Key: "fence", Value: rand.Text()}, bson.E{Key: "reopening", Value: isReopening})
}

// limitTrim is step 2 of a trim in the table above, so it may write ledgers.
// It returns the part of a request that the settings and the cursors allow.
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
		if errors.Is(err, storekit.ErrNoGroup) {
			return r, errTrimOutdated
		}
		if err != nil {
			return r, err
		}
	}
	return storeparts.LimitTrim(r, config.decoded.StreamConfig, cursors), nil
}

// fenceTrims makes the trims that are under way begin again, and returns the document of the stream.
func (m *mongoStore) fenceTrims(ctx context.Context, s *stream) (*streamDocument, error) {
	var d streamDocument
	err := m.collections.streams.FindOneAndUpdate(ctx, selectStream(s.name, s.log), setFence(true),
		options.FindOneAndUpdate().SetReturnDocument(options.After)).Decode(&d)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil, m.forgetStream(s.log)
	}
	if err != nil {
		return nil, m.readError(ctx, err) // the fence alone changes nothing
	}
	return &d, nil
}

// fenceReopening is step 2 of a seek or a replay. It reports whether the log still begins where the write assumes.
func (g *groupStorage) fenceReopening(ctx context.Context, w *delivery.Write) (isCurrent bool, err error) {
	// A change that has asked for dead letters concerns only them, and a trim keeps their events.
	reopensFinished := func(c *delivery.Change) bool { return len(c.Revived) > 0 && len(c.Dead) == 0 }
	if !slices.ContainsFunc(w.Changes, reopensFinished) {
		return true, nil
	}
	d, err := g.fenceTrims(ctx, g.group.stream)
	if err != nil {
		return false, err
	}
	isPassed := func(c *delivery.Change) bool { return c.First < d.first(c.Partition) }
	return !slices.ContainsFunc(w.Changes, isPassed), nil
}

// fenceNewGroup makes all further trims see a group that was just created. If a trim has passed its start meanwhile, the
// group begins with the first event that is left.
func (m *mongoStore) fenceNewGroup(ctx context.Context, g *group) error {
	d, err := m.fenceTrims(ctx, g.stream)
	if err != nil {
		return err
	}
	passed := slices.DeleteFunc(g.allPartitions(), func(p int) bool { return g.startAfter[p] >= d.first(p)-1 })
	return m.updateLedgers(ctx, g, passed, func(u *ledgerUpdate) (bool, error) {
		hasBegun := u.ledger.Cursor() != g.startAfter[u.partition]
		if hasBegun {
			return false, nil
		}
		u.ledger = ledger.New(d.first(u.partition) - 1)
		return true, nil
	})
}
