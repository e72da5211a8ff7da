package mysqlstore

import (
	"context"
	"database/sql"
	"slices"
	"strconv"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// Some connection settings silently change what a statement does. With sql_select_limit = 100, a read of 500 events
// would return 100, and the rest would appear to be missing. This file lists the values that the store needs, and warns
// about the settings that it can't override.

// readSettings returns the connection's values for the variables that the settings statement lists.
func (m *mysqlStore) readSettings(ctx context.Context, conn SQLExecutor) (map[string]string, error) {
	read := func(statement string) (map[string]string, error) {
		rows, err := scanRows(ctx, conn, func(rows *sql.Rows, r *[2]string) error { return rows.Scan(&r[0], &r[1]) }, statement, nil)
		settings := make(map[string]string)
		for _, r := range rows {
			settings[r[0]] = r[1]
		}
		return settings, storeError(ctx, err, reading)
	}
	settings, err := read(m.statements["settings"])
	if limit, _ := strconv.Atoi(settings["sql_select_limit"]); errorCode(err) == codeTooBigSelect || err == nil && limit <= len(settings) {
		return read(m.statements["despite-limits"] + " " + m.statements["settings"])
	}
	return settings, err
}

// neededValues gives the required values of settings that could truncate results, abort statements or admit duplicates.
var neededValues = [][2]string{
	{"sql_select_limit", "18446744073709551615"},
	{"max_join_size", "18446744073709551615"},
	{"sql_safe_updates", "OFF"},
	{"sql_auto_is_null", "OFF"},
	{"unique_checks", "ON"},
	{"max_sort_length", "1024"},
	// With snapshot isolation, AckTx would fail whenever another consumer had changed the ledger since the user's
	// transaction began.
	{"innodb_snapshot_isolation", "OFF"},
}

// listOverrides returns an assignment for each setting that differs from neededValues. The assignments apply per
// statement, and leave the user's connection unchanged.
func listOverrides(settings map[string]string) (assignments []string) {
	for _, needed := range neededValues {
		if value, exists := settings[needed[0]]; exists && value != needed[1] {
			assignments = append(assignments, needed[0]+"="+needed[1])
		}
	}
	return assignments
}

// Advise returns a message, including the remedy, for each server setting that can make Rheo's calls fail. A new
// store, which has no streams yet, refuses to run with these settings; an existing one logs them at startup.
func (s *Store) Advise(ctx context.Context) ([]string, error) {
	found, err := s.mysql.findBadSettings(ctx)
	found = slices.DeleteFunc(found, func(s storeparts.BadSetting) bool { return s.IsTolerated }) // Inspect reports these
	return storeparts.Texts(found), err
}

func (m *mysqlStore) findBadSettings(ctx context.Context) (found []storeparts.BadSetting, err error) {
	if err := m.beginCall(ctx); err != nil {
		return nil, err
	}
	settings, err := m.readSettings(ctx, m.db)
	if err != nil {
		return nil, err
	}
	if settings["log_bin"] == "ON" && settings["binlog_format"] == "STATEMENT" {
		found = append(found, storeparts.BadSetting{Text: "binlog_format is STATEMENT: the server refuses some changes; set it to ROW"})
	}
	if packet, _ := strconv.Atoi(settings["max_allowed_packet"]); packet < 2<<20 {
		found = append(found, storeparts.BadSetting{
			Text: "max_allowed_packet is " + settings["max_allowed_packet"] + ": large events cannot be stored; set it to 16M or more",
		})
	}
	for _, defect := range listVersionDefects(settings["version"], m.options.Prefix) {
		found = append(found, storeparts.BadSetting{Text: defect.String(), IsTolerated: true})
	}
	return found, nil
}

func (m *mysqlStore) hasStreams(ctx context.Context) (bool, error) {
	ids, err := queryRows(ctx, m.pool, scanNumber, "any-stream")
	if errorCode(err) == codeNoTable {
		return false, nil
	}
	return len(ids) > 0, err
}
