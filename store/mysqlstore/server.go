package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
)

// server has what statements must know about the server.
type server struct {
	maxStatement int    // in bytes
	prefix       string // changes settings for the statement that follows it
	// isSerializable is true if a transaction locks all that it reads, unless it has asked for another isolation level.
	isSerializable bool
}

// findServer describes the server. It asks only the first time.
func (m *mysqlStore) findServer(ctx context.Context, conn SQLExecutor) (*server, error) {
	if known := m.server.Load(); known != nil {
		return known, nil
	}
	rows, err := scanRows(ctx, conn, func(rows *sql.Rows, r *[2]string) error { return rows.Scan(&r[0], &r[1]) }, m.statements["settings"], nil)
	if err != nil {
		return nil, storeError(ctx, err, reading)
	}
	settings := make(map[string]string)
	for _, r := range rows {
		settings[r[0]] = r[1]
	}
	s, err := newServer(settings)
	if err != nil {
		return nil, err
	}
	m.server.Store(s)
	return s, nil
}

// newServer returns [rheo.ErrRefused] if the store cannot keep its promises on a server with these settings.
func newServer(settings map[string]string) (*server, error) {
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
	prefix, err := choosePrefix(settings)
	if err != nil {
		return nil, err
	}
	packet, err := strconv.Atoi(settings["max_allowed_packet"])
	if err != nil {
		return nil, fmt.Errorf("%w: cannot read the setting max_allowed_packet: %w", rheo.ErrRefused, err)
	}
	const reserve = 1024 // for the protocol
	return &server{maxStatement: packet - reserve, prefix: prefix, isSerializable: level == "SERIALIZABLE"}, nil
}

// choosePrefix returns the text that changes settings for one statement, if the server needs any.
func choosePrefix(settings map[string]string) (string, error) {
	// A node of a Galera cluster may lack what another node has confirmed. With this value, reads and updates wait for it.
	const readsAndUpdates = 3
	wait, _ := strconv.Atoi(settings["wsrep_sync_wait"])
	var changed []string
	switch {
	case settings["wsrep_on"] != "ON":
	case strings.Contains(settings["version"], "MariaDB"): // only MariaDB has SET STATEMENT
		// Even if this connection waits already, the others of the pool may not.
		changed = append(changed, "wsrep_sync_wait=3")
		// If MariaDB repeats a statement after a conflict, it leaves the changed settings on your connection. So the store repeats it.
		changed = append(changed, "wsrep_retry_autocommit=0")
	case wait&readsAndUpdates != readsAndUpdates:
		return "", fmt.Errorf("%w: this node of a Galera cluster may return old data; add wsrep_sync_wait=3 to the connection string",
			rheo.ErrRefused)
	}
	// Otherwise AckTx would fail whenever another consumer has changed the ledger since your transaction began.
	if settings["innodb_snapshot_isolation"] == "ON" {
		changed = append(changed, "innodb_snapshot_isolation=OFF")
	}
	if len(changed) == 0 {
		return "", nil
	}
	return "SET STATEMENT " + strings.Join(changed, ", ") + " FOR ", nil
}

func checkVersion(version string) error {
	oldest, found := []int{8, 0, 16}, make([]int, 3)
	if strings.Contains(version, "MariaDB") {
		oldest = []int{10, 6, 0}
	}
	_, err := fmt.Sscanf(version, "%d.%d.%d", &found[0], &found[1], &found[2])
	// TiDB and Vitess speak the protocol of MySQL, but have their own transactions and AUTO_INCREMENT.
	if err != nil || slices.Compare(found, oldest) < 0 || strings.Contains(version, "TiDB") || strings.Contains(version, "Vitess") {
		return fmt.Errorf("%w: the server has the version %q; use MySQL 8.0.16 or MariaDB 10.6, or later", rheo.ErrRefused, version)
	}
	return nil
}
