package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// Trim and Erase change stored commits only with setContent. It gives a commit a new field edit, by which other writers
// and the caches of all processes notice the change (commit.revision).

// selectUnedited selects a commit if nobody has changed it since it was read.
func selectUnedited(c *commit) bson.D {
	edit := bson.E{Key: "edit", Value: c.Edit}
	if c.Edit == 0 {
		edit.Value = nil
	}
	return bson.D{{Key: "_id", Value: c.ID}, edit}
}

// setContent returns the update that saves the changed content of a commit.
func (m *mongoStore) setContent(c *commit) bson.D {
	terms := bson.E{Key: "terms", Value: nil} // queries find it all the same
	if m.schema.hasPayloadIndex.Load() {
		terms.Value = hashValues(c.Events)
	}
	return setFields(
		bson.E{Key: "ids", Value: c.IDs},
		bson.E{Key: "events", Value: c.Events},
		bson.E{Key: "trimmed", Value: c.Trimmed},
		bson.E{Key: "edit", Value: newToken()},
		terms,
	)
}

// editCommit changes the content of a commit in the database. If another process changes it at the same time, editCommit reads it again and
// calls change once more. It does nothing if the commit no longer exists, or if change returns false.
func (m *mongoStore) editCommit(ctx context.Context, c *commit, change func(c *commit) bool) error {
	var delay backoff
	for {
		if !change(c) {
			return nil
		}
		result, err := m.collections.log.UpdateOne(ctx, selectUnedited(c), m.setContent(c))
		if err == nil && result.MatchedCount > 0 {
			return nil
		}
		if err != nil && (!m.mayBeDone(ctx, err) || delay.tries == maxLostReplies) {
			return m.writeError(ctx, err)
		}
		if err := delay.wait(ctx); err != nil {
			return err
		}
		found, err := m.findCommitsWhere(ctx, bson.D{{Key: "_id", Value: c.ID}}, options.Find())
		if err != nil || len(found) == 0 {
			return err
		}
		c = found[0]
	}
}
