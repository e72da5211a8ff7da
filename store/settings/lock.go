package settings

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// Lock is the stored form of a [store.PartitionLocker]'s lock, of which a group's document has one. It keeps its token
// after it has been released or has expired. pgstore's rows/repair_locked.sql reads the same fields.
type Lock struct {
	Partition int   `json:"partition"`
	Token     int64 `json:"token,string"`
	// Until is when the lock expires, in Unix microseconds on the store's clock, or 0 if it has been released.
	Until int64 `json:"until"`
}

// Blocks reports whether a fetch must leave out the partition.
func (l Lock) Blocks(partition int, now time.Time) bool {
	return l.Until > 0 && l.Partition == partition && now.UnixMicro() < l.Until
}

// AllowsRepair reports whether a repair with this [store.RepairRequest].LockToken may be stored.
func (l Lock) AllowsRepair(token int64, now time.Time) bool {
	return token == 0 || token == l.Token && now.Add(store.LockMargin).UnixMicro() < l.Until
}

// LockPartition returns the edit for [store.PartitionLocker.LockPartition], given the store's current time. Each run of
// the edit sets result.
func LockPartition(r store.LockRequest, now time.Time, result *store.LockResult) GroupEdit {
	return func(g Group) (Group, error) {
		*result = store.LockResult{}
		isOwn := g.Lock.Token == r.Token
		switch {
		case r.Duration == 0 && isOwn:
			g.Lock.Until = 0
		case r.Duration == 0, !isOwn && now.UnixMicro() < g.Lock.Until:
			return g, nil
		default:
			*result = store.LockResult{IsTaken: true, WasLastHolder: isOwn}
			g.Lock = Lock{Partition: r.Partition, Token: r.Token, Until: now.Add(r.Duration).UnixMicro()}
		}
		return g.encode()
	}
}
