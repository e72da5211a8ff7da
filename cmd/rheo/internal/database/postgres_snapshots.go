package database

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// snapshotCheck reports anything that has held a snapshot for limit, or for a hundredth of that on a busy server.
func (p *postgres) snapshotCheck(limit time.Duration) Check {
	return Check{Name: "snapshots", Promise: "PostgreSQL can remove old versions of rows", Examine: func(ctx context.Context, found *Findings) error {
		// ForEachRow returns any error from Query.
		rows, _ := p.admin.Query(ctx, readSQL("postgres_snapshots"), limit.Seconds()/100, limit.Seconds())
		var holder, remedy string
		_, err := pgx.ForEachRow(rows, []any{&holder, &remedy}, func() error {
			found.Addf(Warning, "%s holds an old snapshot. Until that ends, appends and transactions become slower and slower.", holder).
				Advise("A dump releases its snapshot when it finishes. End any session or transaction that is no longer needed.", remedy)
			return nil
		})
		found.Otherwisef("No snapshot is old.")
		return err
	}}
}
