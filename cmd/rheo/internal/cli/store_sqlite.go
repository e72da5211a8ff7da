package cli

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"net/url"
	"os"
	"strconv"
	"strings"

	_ "modernc.org/sqlite" // the driver "sqlite", which needs no C compiler

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// A small pool is enough, because SQLite has one writer at a time and our reads are short.
const sqliteConnections = 8

func openSQLite(ctx context.Context, r request) (rheo.Store, func() error, error) {
	l, err := parseSQLiteLocation(r)
	if err != nil {
		return nil, nil, err
	}
	file := l.file
	if err := r.checkExists(file); err != nil {
		return nil, nil, err
	}
	info, err := os.Stat(file)
	if err == nil && info.IsDir() {
		return nil, nil, fmt.Errorf("%s is a directory; sqlite: needs a database file", file)
	}
	isNew := err != nil || info.Size() == 0
	if errors.Is(err, fs.ErrNotExist) && cmp.Or(l.settings.Get("mode"), "rwc") == "rwc" {
		createPrivateFile(file)
	}
	db, err := sql.Open("sqlite", l.formatDataSource(file, r.purpose != using))
	if err != nil {
		return nil, nil, err
	}
	db.SetMaxOpenConns(sqliteConnections)
	db.SetMaxIdleConns(sqliteConnections)
	if isNew && r.purpose != using {
		// The journal mode is stored in the file, so we only set it for new files and respect the owner's choice
		// otherwise.
		if err := switchToWAL(ctx, db); err != nil {
			return nil, nil, errors.Join(fmt.Errorf("cannot create a store in %s: %w", file, err), db.Close())
		}
	}
	l.options.Logger = r.settingsLogger()
	s := sqlitestore.New(db, l.options)
	return s, func() error { return errors.Join(s.Close(), db.Close()) }, nil
}

// switchToWAL sets the journal mode of a new file. If another command is doing the same, the pragma fails without
// waiting for the write lock, so we wait with a transaction and try again.
func switchToWAL(ctx context.Context, db *sql.DB) error {
	const pragma = "PRAGMA journal_mode = WAL"
	if _, err := db.ExecContext(ctx, pragma); err == nil {
		return nil
	}
	_, err := db.ExecContext(ctx, "BEGIN IMMEDIATE; ROLLBACK; "+pragma)
	return err
}

// createPrivateFile creates an empty database, because SQLite would make it readable for everyone. The write-ahead log
// inherits its mode. If this fails, so does SQLite, which then reports the error.
func createPrivateFile(name string) {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		_ = file.Close() // nothing was written
	}
}

// sqliteLocation is a parsed "FILE?NAME=VALUE".
type sqliteLocation struct {
	file     string
	options  *sqlitestore.Options
	settings url.Values // for the driver
}

// formatDataSource returns the driver's data source name for file, escaping characters that are special in a URI.
func (l *sqliteLocation) formatDataSource(file string, create bool) string {
	mode := "rw"
	if create {
		mode = "rwc"
	}
	settings := url.Values{"mode": {mode}, "_pragma": {"busy_timeout(5000)", "synchronous(FULL)"}, "_txlock": {"immediate"}}
	for name, values := range l.settings {
		if name == "_pragma" {
			values = append(settings[name], values...)
		}
		settings[name] = values
	}
	return "file:" + (&url.URL{Path: file}).EscapedPath() + "?" + settings.Encode()
}

const (
	prefixParameter   = "rheo_prefix"
	dataLossParameter = "rheo_allow_data_loss"
)

// takeAllowDataLoss parses the parameter for a store's AllowDataLoss, and removes it from query.
func takeAllowDataLoss(query url.Values) (bool, error) {
	if !query.Has(dataLossParameter) {
		return false, nil
	}
	text := query.Get(dataLossParameter)
	query.Del(dataLossParameter)
	isAllowed, err := strconv.ParseBool(text)
	if err != nil {
		return false, usagef("%s is %q, must be true or false", dataLossParameter, text)
	}
	return isAllowed, nil
}

func parseSQLiteLocation(r request) (*sqliteLocation, error) {
	file, query, _ := strings.Cut(r.location, "?"+prefixParameter+"=")
	if at := strings.LastIndexByte(r.location, '?'); !isRegularFile(file) && at >= 0 && strings.Contains(r.location[at:], "=") {
		file = r.location[:at]
		query = r.location[at+1:]
	} else if query != "" {
		query = prefixParameter + "=" + query
	}
	settings, err := url.ParseQuery(query)
	if !isRegularFile(file) {
		file = findLocalPath(strings.TrimPrefix(file, "file:"), isRegularFile)
	}
	switch {
	case err != nil:
		return nil, usagef("the options %s after the SQLite file: %v", query, err)
	case file == "":
		return nil, usagef("--store sqlite: needs a file, as in sqlite:./rheo.db")
	case file == ":memory:" || settings.Get("mode") == "memory":
		return nil, usagef("a SQLite database in memory would be gone when the command ends; for tests, use --store memory:")
	}
	l := &sqliteLocation{file, &sqlitestore.Options{Prefix: settings.Get(prefixParameter)}, settings}
	settings.Del(prefixParameter)
	if l.options.AllowDataLoss, err = takeAllowDataLoss(settings); err != nil {
		return nil, err
	}
	return l, checkParameters(settings, prefixParameter, dataLossParameter)
}

func printSQLiteSchema(r request) (string, error) {
	l, err := parseSQLiteLocation(r)
	if err != nil {
		return "", err
	}
	if r.wantsBaseline {
		return joinMigrations(sqlitestore.Baseline(l.options))
	}
	return joinMigrations(sqlitestore.Migrations(l.options))
}

// joinMigrations concatenates the migrations into one script. An empty sequence means that the prefix is invalid.
func joinMigrations(migrations iter.Seq2[string, string]) (string, error) {
	var texts []string
	for name, sql := range migrations {
		texts = append(texts, "-- "+name+"\n"+strings.TrimSpace(sql))
	}
	if len(texts) == 0 {
		return "", usagef("%s is not valid; write letters, digits and _ only", prefixParameter)
	}
	return strings.Join(texts, "\n\n"), nil
}
