package kvstore

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// To stay small, a ledger moves long-waiting events into separate rows. Package waiting looks up rows in three orders,
// and the database has no secondary indexes, so each row is stored under up to three keys; see rowKeys.

// rowSource implements [waiting.Source]. If group is set, it reads in that group's transaction; otherwise it uses
// storage to start its own.
type rowSource struct {
	partition int
	group     *group
	storage   *groupStorage
}

type lockedReader struct {
	*stream
	group *group
}

// Waiting implements [delivery.WaitingReader].
func (r lockedReader) Waiting(partition int) waiting.Source { return r.group.rowsIn(partition) }

// Waiting implements [delivery.WaitingReader].
func (s *groupStorage) Waiting(partition int) waiting.Source {
	return rowSource{partition: partition, storage: s}
}

func (g *group) rowsIn(partition int) waiting.Source {
	return rowSource{partition: partition, group: g}
}

func (g *group) rowsPrefix(p int, set int64) string {
	return fmt.Sprintf("%swaiting/%04d/%019d/", g.Prefix, p, set)
}

// Rows implements [waiting.Source].
func (s rowSource) Rows(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return s.readRows(ctx, set, limit, rowScan{"all/", fmt.Sprintf("%019d", from)})
}

// Heads implements [waiting.Source].
func (s rowSource) Heads(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return s.readRows(ctx, set, limit, rowScan{"heads/", fmt.Sprintf("%019d", from)})
}

// Lanes implements [waiting.Source].
func (s rowSource) Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]waiting.Row, error) {
	return s.LanesFrom(ctx, set, lanes, 0, limit)
}

// LanesFrom is like Lanes, but skips rows below the given rank.
func (s rowSource) LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]waiting.Row, error) {
	scans := make([]rowScan, len(lanes))
	for i, lane := range lanes {
		scans[i] = rowScan{fmt.Sprintf("lanes/%019d/", lane), fmt.Sprintf("%019d", rank)}
	}
	return s.readRows(ctx, set, limit, scans...)
}

// rowScan selects the row keys that start with prefix, beginning at prefix+from. The prefix is relative to rowsPrefix.
type rowScan struct{ prefix, from string }

func (s rowSource) readRows(ctx context.Context, set int64, limit int, scans ...rowScan) ([]waiting.Row, error) {
	read := func(g *group) (rows []waiting.Row, _ error) {
		for _, scan := range scans {
			prefix := g.rowsPrefix(s.partition, set) + scan.prefix
			left := limit
			for entry := range g.tx.scanPages(prefix+scan.from, prefixEnd(prefix), min(limit, pageSize)) {
				rows = append(rows, waiting.Row{})
				left--
				if !g.tx.decodeJSON(entry, &rows[len(rows)-1]) || left == 0 {
					break
				}
			}
		}
		return rows, g.tx.err
	}
	if s.group != nil {
		return read(s.group)
	}
	return runOnGroup(ctx, s.storage, s.storage.store.db.View, read)
}

// rowKeys returns the keys under which a row is stored, one per sort order. Each key holds a full copy of the row.
func (g *group) rowKeys(p int, set int64, r *waiting.Row) []string {
	prefix := g.rowsPrefix(p, set)
	keys := []string{fmt.Sprintf("%sall/%019d", prefix, r.To), fmt.Sprintf("%slanes/%019d/%019d/%019d", prefix, r.Lane, r.Rank, r.To)}
	if r.Turn != 0 {
		keys = append(keys, fmt.Sprintf("%sheads/%019d/%019d", prefix, r.Turn, r.To))
	}
	return keys
}

func (g *group) putRows(p int, w *waiting.Write) {
	if w == nil {
		return
	}
	for i := range w.Remove {
		for _, key := range g.rowKeys(p, w.Set, &w.Remove[i]) {
			g.tx.deleteKey(key)
		}
	}
	for i := range w.Add {
		for _, key := range g.rowKeys(p, w.Set, &w.Add[i]) {
			g.tx.putJSON(key, &w.Add[i])
		}
	}
}

// abandonRows marks a ledger's waiting rows for removal by the next trim or deletion. If the ledger is damaged, we
// can't tell which rows are its own, so they stay until the group is deleted.
func (g *group) abandonRows(p int) {
	var l ledger.Ledger
	if l.UnmarshalBinary(g.tx.getBytes(g.ledgerKey(p))) == nil && l.Rows().Count > 0 {
		g.tx.putJSON(deletedPrefix+g.rowsPrefix(p, l.Rows().Set), g.tx.now)
	}
}
