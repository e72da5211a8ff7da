package database

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

func TestOldSnapshotIsNamed(t *testing.T) {
	t.Parallel()
	url, ctx := testservers.Postgres(t).Database(t), t.Context()
	pool, err := pgxpool.New(ctx, url+"&application_name=pg_dump")
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	err = pgx.BeginTxFunc(ctx, pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
		var pid int
		if err := tx.QueryRow(ctx, "SELECT pg_backend_pid()").Scan(&pid); err != nil {
			return err
		}
		for limit, want := range map[time.Duration]string{0: fmt.Sprintf("Session %d of pg_dump holds", pid), 1000 * time.Hour: "No snapshot"} {
			var found Findings
			if err := (&postgres{admin: pool}).snapshotCheck(limit).Examine(ctx, &found); !strings.Contains(fmt.Sprint(found), want) {
				t.Errorf("with the limit %v: %v, %v; want %q", limit, found, err, want)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
