package mysqlstore

import "github.com/rheo-go/rheo/internal/storeparts"

// PoolUsage implements [storeparts.PoolReporter].
func (m *mysqlStore) PoolUsage() storeparts.PoolUsage {
	if m.err != nil {
		return storeparts.PoolUsage{}
	}
	return storeparts.ReadSQLPoolUsage(m.db)
}
