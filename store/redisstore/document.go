package redisstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument changes the JSON document of a group in one atomic step, with the time of the store.
// [storeparts.Documents] builds SaveHolds and ChangeHistory on it. No fetch depends on what they write. It changes only
// the record of the group.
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
