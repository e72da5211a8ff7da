package redisstore

// IsRenewingConnections reports whether the store is still checking its idle connections after a lost reply.
func (s *Store) IsRenewingConnections() bool { return s.own.renewing.Load() }
