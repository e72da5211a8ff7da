package storeparts

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
)

// Group contains the group settings that this package's plans need.
type Group struct {
	Name       string
	Partitions int  // the stream's partition count
	Ordered    bool // the events of each partition are handled in order
	KeyOrdered bool // the events of each key are handled in order
	MaxPerKey  int  // the maximum number of leases per key; 0 means no limit
	MaxRuns    int  // the maximum number of runs in a ledger; 0 means ledger.DefaultMaxRuns
}

// NewGroup returns the settings for a group whose stream has the given number of partitions.
func NewGroup(name string, partitions int, c rheo.GroupConfig) Group {
	return Group{
		Name:       name,
		Partitions: partitions,
		Ordered:    c.Ordering == rheo.OrderingPartition,
		KeyOrdered: c.Ordering == rheo.OrderingKey,
		MaxPerKey:  c.MaxPerKey,
		MaxRuns:    ledger.DefaultMaxRuns,
	}
}

// NeedsKeys reports whether a fetch must know the keys of the events.
func (g *Group) NeedsKeys() bool { return g.KeyOrdered || g.MaxPerKey > 0 }

// SumPartitions fills in a group's totals from its partitions.
func SumPartitions(info *rheo.GroupInfo) {
	for i := range info.Partitions {
		p := &info.Partitions[i]
		info.Lag += p.Lag
		info.Unfinished += p.Unfinished
		info.InFlight += p.InFlight
		info.Retrying += p.Retrying
		info.Behind += p.Behind
		info.PutOff += p.PutOff
		info.Missed += p.Missed
		if oldest := p.OldestUnfinished; !oldest.IsZero() && (info.OldestUnfinished.IsZero() || oldest.Before(info.OldestUnfinished)) {
			info.OldestUnfinished = oldest
		}
	}
}
