package kvstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A stream can have more keys than one transaction may delete. A deletion therefore first removes only the name, and
// records the prefix of the remaining keys under "deleted/". Those keys are then removed in small transactions. If the
// process dies before that is done, the next deletion or Trim finishes the job.

// DeleteStream implements [rheo.Store].
func (k *kvStore) DeleteStream(ctx context.Context, name string) error {
	_, err := withStream(ctx, k.db.Update, name, func(s *stream) (any, error) {
		s.tx.deleteKey(streamsPrefix + name)
		s.tx.putJSON(deletedPrefix+s.Prefix, s.tx.now)
		return nil, nil
	})
	k.groups.DeleteFunc(func(key any) bool { return key.(store.GroupName).Stream == name })
	k.hubs.Stream(name).Wake()
	return k.finishDeletion(ctx, err)
}

// DeleteGroup implements [rheo.Store].
func (k *kvStore) DeleteGroup(ctx context.Context, streamName, name string) error {
	k.groups.Delete(store.GroupName{Stream: streamName, Group: name})
	return k.finishDeletion(ctx, k.changeGroup(ctx, streamName, name, func(g *group) {
		g.tx.deleteKey(g.stream.groupsPrefix() + name)
		g.tx.putJSON(deletedPrefix+g.Prefix, g.tx.now)
	}))
}

// finishDeletion removes a deleted stream's or group's remaining keys. result is the error from deleting the name, or
// nil. Leftover keys are removed even if the name was not found, because the caller may be repeating an interrupted
// deletion.
func (k *kvStore) finishDeletion(ctx context.Context, result error) error {
	if result != nil && !errors.Is(result, rheo.ErrNotFound) {
		return result
	}
	if err := k.removeDeleted(ctx); err != nil {
		return fmt.Errorf("%w: the name is gone, but some data may be left; repeat the call: %w", rheo.ErrAmbiguous, err)
	}
	return result
}

func (k *kvStore) removeDeleted(ctx context.Context) error {
	for {
		if more, err := runTx(ctx, k.db.Update, removeDeletedPage); !more {
			return err
		}
	}
}

func removeDeletedPage(t *transaction) (more bool, _ error) {
	removed := 0
	for _, prefix := range t.selectNames(deletedPrefix, nil) {
		for entry := range t.scanPrefix(prefix) {
			t.deleteKey(entry.Key)
			removed++
			if removed == pageSize {
				return true, nil
			}
		}
		t.deleteKey(deletedPrefix + prefix)
	}
	return false, nil
}
