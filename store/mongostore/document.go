package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// editDocument changes the JSON document of a group in one atomic step, with the time of the store.
// [storeparts.Documents] builds SaveHolds and ChangeHistory on it. No fetch depends on what they write. It leaves the
// ledgers as they are.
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

// swapDocument applies an edit with compare-and-swap.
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
