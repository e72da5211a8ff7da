package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// Trim and Erase modify stored commits only through setContent. It gives the commit's edit field a new random value, by
// which other writers and every process's cache detect the change (see commit.revision).

// selectUnedited returns a filter that matches c only if it has not been modified since it was read.
func selectUnedited(c *commit) bson.D {
	edit := bson.E{Key: "edit", Value: c.Edit}
	if c.Edit == 0 {
		edit.Value = nil
	}
	return bson.D{{Key: "_id", Value: c.ID}, edit}
}

func (m *mongoStore) setContent(c *commit) bson.D {
	terms := bson.E{Key: "terms", Value: nil} // queries always select commits that have no hashes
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

// editCommit applies change to a stored commit with compare-and-swap. After a conflict, it rereads the commit and calls
// change again. It writes nothing if the commit is gone or change returns false.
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
		if err != nil && (!m.mayHaveWritten(ctx, err) || delay.tries == maxLostReplies) {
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
