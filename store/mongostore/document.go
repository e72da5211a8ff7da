package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// editDocument atomically edits a group's JSON settings document, using the store's clock. [storeparts.Documents]
// implements SaveHolds and ChangeHistory on top of it. Since fetches don't depend on those fields, the configuration
// hashes in the ledgers need no reset.
func (m *mongoStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	now, err := m.now(ctx)
	if err != nil {
		return err
	}
	return m.swapDocument(ctx, stream, name, edit(now))
}

// swapDocument applies edit with compare-and-swap, retrying after a conflict.
func (m *mongoStore) swapDocument(ctx context.Context, stream, name string, edit settings.GroupEdit) error {
	var delay backoff
	for {
		g, err := m.readGroup(ctx, stream, name)
		if err != nil {
			return err
		}
		edited, err := edit(g.config)
		if err != nil || edited.Document() == g.config.Document() {
			return err
		}
		filter := bson.D{{Key: "_id", Value: joinID(g.stream.log, g.name)}, {Key: "id", Value: g.id}, hasText("config", g.stored)}
		result, err := m.collections.groups.UpdateOne(ctx, filter, setFields(bson.E{Key: "config", Value: edited.Document()}))
		if err != nil || result.MatchedCount > 0 {
			return m.writeError(ctx, err)
		}
		if err := delay.wait(ctx); err != nil {
			return err
		}
	}
}

// syncFetches resets the configuration hash in one ledger, so that a fetch in its partition rereads the group's document,
// which has the partition lock.
func (m *mongoStore) syncFetches(ctx context.Context, stream, name string, partition int) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	g, err := m.group(ctx, stream, name)
	if err != nil {
		return err
	}
	defer m.hubs.Stream(stream).Wake()
	return m.updateLedgers(ctx, g, []int{partition}, func(u *ledgerUpdate) (bool, error) {
		u.new.Config = 0
		return true, nil
	})
}
