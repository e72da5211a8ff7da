package pgstore

import (
	"context"
	"reflect"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file replaces the documents of groups and streams by compare-and-swap. After a conflict the caller reads again,
// so an edit may run several times.

// editDocument changes the JSON document of a group in one atomic step, with the time of the store.
// [storeparts.Documents] builds SaveHolds and ChangeHistory on it. No fetch depends on what they write.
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

// editGroup changes the document of a group, and wakes all watchers of its stream.
func (p *pgStore) editGroup(ctx context.Context, streamName, name string, edit settings.GroupEdit) error {
	return p.withStream(ctx, streamName, func(s *stream) error {
		for done := false; !done; {
			var existing storedConfig
			err := p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
				batch.Queue(p.sql("confirm"), s.name) // an interrupted call may have made the change already
				p.queueFindConfig(batch, s, name, &existing)
			})
			if err != nil {
				return err
			}
			if !existing.found {
				return p.explainMissing(ctx, s, storekit.ErrNoGroup)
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
	batch.Queue(p.sql("group_find"), s.id, name).QueryRow(scanRow(&config.found, &config.id, &config.encoded, nil, nil, nil))
}

// tryEdit changes the settings of a group. If somebody else has changed them meanwhile, done is false.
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
	if done && !reflect.DeepEqual(stored.Filter, edited.Filter) { // consumers must learn which notices concern them now
		p.notifyWatchers(s.name)
	}
	return done, err
}

// storedConfig is the configuration of a stream or a group, as the database has it.
type storedConfig struct {
	found   bool
	id      int64
	encoded []byte
}

// changeConfig replaces a configuration, if it differs. If somebody else has changed it meanwhile, done is false.
func (p *pgStore) changeConfig(ctx context.Context, statement string, existing storedConfig, config string) (done bool, err error) {
	if config == string(existing.encoded) {
		return true, nil
	}
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(statement, existing.id, string(existing.encoded), config).QueryRow(scanRow(&done, nil))
	})
	return done, err
}
