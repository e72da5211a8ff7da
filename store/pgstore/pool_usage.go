package pgstore

import "github.com/rheo-go/rheo/internal/storeparts"

// PoolUsage implements [storeparts.PoolReporter].
func (p *pgStore) PoolUsage() storeparts.PoolUsage {
	if p.err != nil {
		return storeparts.PoolUsage{}
	}
	return p.pool.readUsage()
}

func (s sqlPool) readUsage() storeparts.PoolUsage { return storeparts.ReadSQLPoolUsage(s.db) }

func (c *pgxPool) readUsage() storeparts.PoolUsage {
	stat := c.Stat()
	return storeparts.PoolUsage{Pool: c.describe(), Waited: stat.EmptyAcquireWaitTime(), IsGrowing: stat.TotalConns() < stat.MaxConns()}
}
