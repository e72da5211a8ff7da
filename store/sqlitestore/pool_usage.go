package sqlitestore

import "github.com/rheo-go/rheo/internal/storeparts"

// PoolUsage implements [storeparts.PoolReporter].
func (s *sqliteStore) PoolUsage() storeparts.PoolUsage {
	if s.err != nil {
		return storeparts.PoolUsage{}
	}
	return storeparts.ReadSQLPoolUsage(s.watcher.db)
}
