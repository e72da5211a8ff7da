package sqlitestore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// A few SQLite settings silently break a guarantee. With journal_mode = OFF, for example, rollbacks don't work. This
// file finds such settings, and storeparts.SettingsCheck refuses them or logs a warning.

// Advise returns a message, including the remedy, for each database setting that can break Rheo's guarantees. A new
// store, which has no streams yet, refuses to run with any of these settings, and other stores log the messages at
// startup. [Options].AllowDataLoss exempts the journal mode from that, but Advise still reports it.
func (s *Store) Advise(ctx context.Context) ([]string, error) {
	if err := s.sqlite.checkUsable(ctx); err != nil {
		return nil, err
	}
	advice, err := s.sqlite.readAdvice(ctx)
	var texts []string
	for _, text := range []string{advice.journal, advice.encoding} {
		if text != "" {
			texts = append(texts, text)
		}
	}
	return texts, err
}

// settingsAdvice has a message for each setting, which is empty if the setting is right.
type settingsAdvice struct{ journal, encoding string }

// readAdvice checks only one connection of the pool.
func (s *sqliteStore) readAdvice(ctx context.Context) (advice settingsAdvice, err error) {
	var file, journal, encoding string
	if _, err := s.session.queryRow(ctx, "settings", []any{&file, &journal, &encoding}); err != nil {
		return advice, err
	}
	const remedy = "run PRAGMA journal_mode = WAL, and remove any other mode from the data source name"
	switch {
	case journal == "off":
		advice.journal = "journal_mode is OFF: a failed call can leave a partial change; " + remedy
	case journal != "wal" && file != "": // in-memory and temporary databases have no file, and can't use WAL
		advice.journal = "SQLite is not in WAL mode: events can be lost if two processes write; " + remedy
	}
	if encoding != "UTF-8" {
		advice.encoding = "the encoding is " + encoding + ": queries compare text in a different order; use a database file with UTF-8"
	}
	return advice, nil
}

func (s *sqliteStore) findBadSettings(ctx context.Context) (found []storeparts.BadSetting, err error) {
	advice, err := s.readAdvice(ctx)
	if advice.encoding != "" {
		found = append(found, storeparts.BadSetting{Text: advice.encoding})
	}
	if advice.journal != "" && !s.options.AllowDataLoss {
		found = append(found, storeparts.BadSetting{Text: advice.journal + storeparts.DataLossHint})
	}
	return found, err
}

func (s *sqliteStore) hasStreams(ctx context.Context) (bool, error) {
	version, err := s.readVersion(ctx, s.session)
	if err != nil || version == 0 {
		return false, err
	}
	return s.session.queryRow(ctx, "any-stream", []any{new(int64)})
}
