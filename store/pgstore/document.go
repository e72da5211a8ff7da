package pgstore

import (
	"context"
	"reflect"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
)

// A stream or group keeps its settings in a JSON document, which is replaced by compare-and-swap. After a conflict the
// document is read again, so an edit function may run several times.

// editDocument atomically edits a group's document, using the database's time. [storeparts.Documents] uses it for
// SaveHolds and ChangeHistory, whose changes don't affect fetches.
func (p *pgStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	now, err := p.databaseTime(ctx)
	if err != nil {
		return err
	}
	return p.editGroup(ctx, stream, name, edit(now))
}

// editGroup edits a group's document, and wakes all watchers of its stream.
func (p *pgStore) editGroup(ctx context.Context, streamName, name string, edit settings.GroupEdit) error {
	return p.withStream(ctx, streamName, func(s *stream) error {
		for done := false; !done; {
			var existing storedConfig
			err := p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
				// An interrupted call may already have made the change, so wait until that is durable.
				batch.Queue(p.sql("confirm"), s.name)
				p.queueFindConfig(batch, s, name, &existing)
			})
			if err != nil {
				return err
			}
			if !existing.found {
				return p.explainMissing(ctx, s, storeparts.ErrNoGroup)
			}
			done, err = p.tryEdit(ctx, s, existing, edit)
			if err != nil {
				return err
			}
		}
		p.notifyWatchers(s.name)
		return nil
	})
}

func (p *pgStore) queueFindConfig(batch *pgx.Batch, s *stream, name string, config *storedConfig) {
	batch.Queue(p.sql("group_find"), s.id, name).QueryRow(scanRow(&config.found, &config.id, &config.encoded, nil, nil))
}

// tryEdit makes one attempt to edit a group's document. After a conflicting write, done is false.
func (p *pgStore) tryEdit(ctx context.Context, s *stream, existing storedConfig, edit settings.GroupEdit) (done bool, err error) {
	stored, err := settings.DecodeGroup(string(existing.encoded))
	if err != nil {
		return false, err
	}
	edited, err := edit(stored)
	if err != nil {
		return false, err
	}
	done, err = p.changeConfig(ctx, p.sql("group_change"), existing, edited.Document())
	// A new filter changes which notifications concern the consumers.
	if done && !reflect.DeepEqual(stored.Filter, edited.Filter) {
		p.notifyWatchers(s.name)
	}
	return done, err
}

type storedConfig struct {
	found   bool
	id      int64
	encoded []byte
}

// changeConfig stores config if it differs from the existing document. After a conflicting write, done is false.
func (p *pgStore) changeConfig(ctx context.Context, statement string, existing storedConfig, config string) (done bool, err error) {
	if config == string(existing.encoded) {
		return true, nil
	}
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(statement, existing.id, string(existing.encoded), config).QueryRow(scanRow(&done, nil))
	})
	return done, err
}
