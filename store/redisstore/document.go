package redisstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument atomically edits a group's JSON document, passing the store's current time to edit.
// [storeparts.Documents] builds SaveHolds and ChangeHistory on it. No fetch depends on what they write, so only the
// group's record is updated, and not its partitions.
func (rs *redisStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	if err := rs.beginCall(ctx); err != nil {
		return err
	}
	now, err := rs.readTime(ctx)
	if err != nil {
		return err
	}
	return rs.editRecord(ctx, stream, name, edit(now))
}
