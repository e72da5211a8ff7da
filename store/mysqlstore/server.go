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

// MySQL, MariaDB and Galera need different statements, and the settings of your connections are yours to choose. So the
// store reads the version and the settings once. It refuses what it cannot work with, such as READ UNCOMMITTED, and
// prepares a prefix or a comment that overrides the rest for each of its own statements.

// server has what statements must know about the server.
type server struct {
	version      string
	maxStatement int    // in bytes
	prefix       string // changes settings for the statement that follows it
	hints        string // do the same on MySQL, which has no such prefix
	// isSerializable is true if a transaction locks all that it reads, unless it has asked for another isolation level.
	isSerializable bool
	form           atomic.Int32 // a scriptForm
}

// needsLevel reports whether a transaction must ask for READ COMMITTED.
func (s *server) needsLevel(level isolation) bool { return level == readCommitted || s.isSerializable }

// addOverrides returns the statement with what changes the settings for it.
func (s *server) addOverrides(statement clause) clause {
	statement = s.addHints(statement)
	statement.text = s.prefix + statement.text
	return statement
}

// findServer describes the server. It asks only the first time.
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

// newServer returns [rheo.ErrRefused] if the store cannot keep its promises on a server with these settings.
// The map has only the names that the statement settings lists (queries/server.sql).
func newServer(settings map[string]string) (*server, error) {
	if settings["version"] == "" { // it is among the last names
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
	const reserve = 1024 // for the protocol
	s := &server{version: settings["version"], maxStatement: packet - reserve, isSerializable: level == "SERIALIZABLE"}
	isMariaDB := strings.Contains(settings["version"], "MariaDB")
	// In the mode ORACLE, blocks have another syntax. Galera has its own ways to repeat the statements of a block after a conflict.
	if isMariaDB && settings["wsrep_on"] != "ON" && !strings.Contains(settings["sql_mode"], "ORACLE") {
		s.form.Store(int32(asBlock))
	}
	switch {
	case len(overrides) == 0:
	case isMariaDB:
		s.prefix = "SET STATEMENT " + strings.Join(overrides, ", ") + " FOR "
	default:
		s.hints = "/*+ SET_VAR(" + strings.Join(overrides, ") SET_VAR(") + ") */"
	}
	return s, nil
}

// chooseOverrides returns the assignments that change settings for one statement, if the server needs any.
func chooseOverrides(settings map[string]string) ([]string, error) {
	// A node of a Galera cluster may lack what another node has confirmed. With this value, reads and updates wait for it.
	const readsAndUpdates = 3
	wait, _ := strconv.Atoi(settings["wsrep_sync_wait"])
	changed := listOverrides(settings)
	switch {
	case settings["wsrep_on"] != "ON":
	case strings.Contains(settings["version"], "MariaDB"): // only MariaDB has SET STATEMENT
		// Even if this connection waits already, the others of the pool may not.
		changed = append(changed, "wsrep_sync_wait=3")
		// If MariaDB repeats a statement after a conflict, it leaves the changed settings on your connection. So the store repeats it.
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
	// TiDB and Vitess speak the protocol of MySQL, but have their own transactions and AUTO_INCREMENT.
	if isOlder(version, oldest...) || strings.Contains(version, "TiDB") || strings.Contains(version, "Vitess") {
		return fmt.Errorf("%w: the server has the version %q; use MySQL 8.0.16 or MariaDB 10.6, or later", rheo.ErrRefused, version)
	}
	return nil
}

// isOlder reports whether a version such as "8.0.19-log" is below the given one, or cannot be read.
func isOlder(version string, than ...int) bool {
	found := make([]int, 3)
	_, err := fmt.Sscanf(version, "%d.%d.%d", &found[0], &found[1], &found[2])
	return err != nil || slices.Compare(found, than) < 0
}

var firstKeyword = regexp.MustCompile(`^\(*(SELECT|INSERT|UPDATE|DELETE)\b`)

// addHints returns the statement with the comment in which MySQL takes the overrides. It must follow the first keyword.
func (s *server) addHints(statement clause) clause {
	if s.hints != "" {
		statement.text = firstKeyword.ReplaceAllString(statement.text, "$0 "+s.hints)
	}
	return statement
}
