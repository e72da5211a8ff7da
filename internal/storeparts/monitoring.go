package storeparts

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/timing"
)

// PoolUsage is a snapshot of a connection pool's statistics.
type PoolUsage = dbpool.Usage

// PoolReporter is implemented by stores that use a connection pool.
type PoolReporter = dbpool.UsageReporter

// ReadSQLPoolUsage reads the statistics of a database/sql pool.
func ReadSQLPoolUsage(db *sql.DB) PoolUsage { return dbpool.ReadSQLUsage(db) }

// MarkMonitoring re-exports [storehook.MarkMonitoring] for other modules.
func MarkMonitoring(ctx context.Context) context.Context { return storehook.MarkMonitoring(ctx) }

// ShareDeadline re-exports [timing.ShareDeadline] for other modules.
func ShareDeadline(ctx context.Context, n int, read func(ctx context.Context, i int)) {
	timing.ShareDeadline(ctx, n, read)
}
