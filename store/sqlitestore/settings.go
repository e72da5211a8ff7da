package sqlitestore

import (
	"context"

	"github.com/rheo-go/rheo/store/storekit"
)

// A few SQLite settings silently break a guarantee. With journal_mode = OFF, for example, rollbacks don't work. This
// file finds such settings, and storekit.SettingsCheck refuses them or logs a warning.

// Advise returns a message, including the remedy, for each database setting that can break Rheo's guarantees. The
// store logs these messages at startup. A new store, which has no streams yet, refuses to run with any of these
// settings except a journal mode other than WAL.
func (s *Store) Advise(ctx context.Context) ([]string, error) {
	if err := s.sqlite.checkUsable(ctx); err != nil {
		return nil, err
	}
	found, err := s.sqlite.findBadSettings(ctx)
	return storekit.Texts(found), err
}

// findBadSettings checks only one connection of the pool.
func (s *sqliteStore) findBadSettings(ctx context.Context) (found []storekit.BadSetting, err error) {
	var file, journal, encoding string
	if _, err := s.session.queryRow(ctx, "settings", []any{&file, &journal, &encoding}); err != nil {
		return nil, err
	}
	const remedy = "run PRAGMA journal_mode = WAL, and remove any other mode from the data source name"
	switch {
	case journal == "off":
		found = append(found, storekit.BadSetting{Text: "journal_mode is OFF: a failed call can leave a partial change; " + remedy})
	case journal != "wal" && file != "":
		found = append(found, storekit.BadSetting{
			Text: "SQLite is not in WAL mode: events can be lost if two processes write; " + remedy, IsTolerated: true,
		})
	}
	if encoding != "UTF-8" {
		found = append(found, storekit.BadSetting{
			Text: "the encoding is " + encoding + ": queries compare text in a different order; use a database file with UTF-8",
		})
	}
	return found, nil
}

func (s *sqliteStore) hasStreams(ctx context.Context) (bool, error) {
	version, err := s.readVersion(ctx, s.session)
	if err != nil || version.Latest == 0 {
		return false, err
	}
	return s.session.queryRow(ctx, "any-stream", []any{new(int64)})
}
