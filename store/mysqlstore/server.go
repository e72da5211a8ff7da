package mysqlstore

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/rheo-go/rheo"
)

// MySQL, MariaDB and Galera need different statements, and the user controls the connections' settings. The store
// therefore reads the version and settings once. It refuses settings that it can't work with, such as READ UNCOMMITTED,
// and overrides the others for its own statements with a prefix or an optimizer hint.

type server struct {
	version      string
	isMariaDB    bool
	maxStatement int    // in bytes
	prefix       string // MariaDB's SET STATEMENT prefix, if any setting needs an override
	hints        string // the same overrides as optimizer hints, for MySQL
	// isSerializable means that the default isolation level locks every row that a transaction reads.
	isSerializable bool
	form           atomic.Int32 // a scriptForm
}

func (s *server) needsLevel(level isolation) bool { return level == readCommitted || s.isSerializable }

func (s *server) addOverrides(statement clause) clause {
	statement = s.addHints(statement)
	statement.text = s.prefix + statement.text
	return statement
}

func (m *mysqlStore) findServer(ctx context.Context, conn SQLExecutor) (*server, error) {
	if known := m.server.Load(); known != nil {
		return known, nil
	}
	settings, err := m.readSettings(ctx, conn)
	if err != nil {
		return nil, err
	}
	s, err := newServer(settings)
	if err != nil {
		return nil, err
	}
	m.server.Store(s)
	return s, nil
}

// newServer returns [rheo.ErrRefused] if the settings would break the store's guarantees. The map contains only the
// variables that the settings statement lists (queries/server.sql).
func newServer(settings map[string]string) (*server, error) {
	// The version sorts near the end of the list, so it is missing if sql_select_limit has truncated the result.
	if settings["version"] == "" {
		return nil, fmt.Errorf("%w: the server shows only %d of its settings; add sql_select_limit=DEFAULT to the connection string",
			rheo.ErrRefused, len(settings))
	}
	if err := checkVersion(settings["version"]); err != nil {
		return nil, err
	}
	if settings["autocommit"] == "OFF" {
		return nil, fmt.Errorf("%w: autocommit is off; add autocommit=1 to the connection string", rheo.ErrRefused)
	}
	level := cmp.Or(settings["transaction_isolation"], settings["tx_isolation"])
	if level == "READ-UNCOMMITTED" {
		return nil, fmt.Errorf("%w: the connections use READ UNCOMMITTED, so consumers would get events that are rolled back; "+
			"use another isolation level", rheo.ErrRefused)
	}
	overrides, err := chooseOverrides(settings)
	if err != nil {
		return nil, err
	}
	packet, err := strconv.Atoi(settings["max_allowed_packet"])
	if err != nil {
		return nil, fmt.Errorf("%w: cannot read the setting max_allowed_packet: %w", rheo.ErrRefused, err)
	}
	const reserve = 1024 // for protocol overhead
	s := &server{version: settings["version"], maxStatement: packet - reserve, isSerializable: level == "SERIALIZABLE"}
	s.isMariaDB = strings.Contains(settings["version"], "MariaDB")
	// Compound statements have a different syntax in ORACLE mode, and Galera may rerun their statements by itself after
	// a conflict.
	if s.isMariaDB && settings["wsrep_on"] != "ON" && !strings.Contains(settings["sql_mode"], "ORACLE") {
		s.form.Store(int32(asBlock))
	}
	switch {
	case len(overrides) == 0:
	case s.isMariaDB:
		s.prefix = "SET STATEMENT " + strings.Join(overrides, ", ") + " FOR "
	default:
		s.hints = "/*+ SET_VAR(" + strings.Join(overrides, ") SET_VAR(") + ") */"
	}
	return s, nil
}

func chooseOverrides(settings map[string]string) ([]string, error) {
	// A Galera node may not yet have applied a write that another node has confirmed. These bits of wsrep_sync_wait
	// make reads and updates wait until it has.
	const readsAndUpdates = 3
	wait, _ := strconv.Atoi(settings["wsrep_sync_wait"])
	changed := listOverrides(settings)
	switch {
	case settings["wsrep_on"] != "ON":
	case strings.Contains(settings["version"], "MariaDB"): // only MariaDB has SET STATEMENT
		// Override the setting even if this connection has it, because others in the pool may not.
		changed = append(changed, "wsrep_sync_wait=3")
		// When MariaDB retries a statement after a conflict, it leaves the overrides set on the user's connection.
		// Disable that retry, since the store has its own.
		changed = append(changed, "wsrep_retry_autocommit=0")
	case wait&readsAndUpdates != readsAndUpdates:
		return nil, fmt.Errorf("%w: this node of a Galera cluster may return stale data; add wsrep_sync_wait=3 to the connection string",
			rheo.ErrRefused)
	}
	return changed, nil
}

func checkVersion(version string) error {
	oldest := []int{8, 0, 16}
	if strings.Contains(version, "MariaDB") {
		oldest = []int{10, 6, 0}
	}
	// TiDB and Vitess speak MySQL's protocol, but their transactions and AUTO_INCREMENT behave differently.
	if isOlder(version, oldest...) || strings.Contains(version, "TiDB") || strings.Contains(version, "Vitess") {
		return fmt.Errorf("%w: the server has the version %q; use MySQL 8.0.16 or MariaDB 10.6, or later", rheo.ErrRefused, version)
	}
	return nil
}

// isOlder reports whether a version such as "8.0.19-log" is below the given one, or can't be parsed.
func isOlder(version string, than ...int) bool {
	found := make([]int, 3)
	_, err := fmt.Sscanf(version, "%d.%d.%d", &found[0], &found[1], &found[2])
	return err != nil || slices.Compare(found, than) < 0
}

var firstKeyword = regexp.MustCompile(`^\(*(SELECT|INSERT|UPDATE|DELETE)\b`)

// addHints inserts the optimizer hints directly after the first keyword, where MySQL requires them.
func (s *server) addHints(statement clause) clause {
	if s.hints != "" {
		statement.text = firstKeyword.ReplaceAllString(statement.text, "$0 "+s.hints)
	}
	return statement
}
