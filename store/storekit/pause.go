package storekit

import (
	"math"
	"time"

	"github.com/rheo-go/rheo"
)

// An operator can pause a group, with a reason and perhaps an end. While the pause is active, each fetch of the group
// returns nothing, so consumers need not know of it.

// Pause is the pause of a group, as a store keeps it. The zero value means that there is none. Keep it in a place that each fetch reads
// anyway. Nobody has to remove a pause that has ended. SQL and Lua of the stores also read paused_until, and repeat
// IsActive.
type Pause struct {
	Reason string `json:"paused,omitempty"`
	// Until is in microseconds since 1970, so that a database can compare it. For a pause without an end it is the largest int64.
	Until int64 `json:"paused_until,omitempty"`
}

// NewPause returns the pause that the arguments of PauseGroup describe.
func NewPause(reason string, until time.Time) Pause {
	switch {
	case reason == "":
		return Pause{}
	case until.IsZero():
		return Pause{Reason: reason, Until: math.MaxInt64}
	}
	return Pause{Reason: reason, Until: until.UnixMicro()}
}

// IsActive reports whether the group is paused now.
func (p Pause) IsActive(now time.Time) bool { return now.UnixMicro() < p.Until }

// AddTo adds the pause to the description of its group, if it is active.
func (p Pause) AddTo(info *rheo.GroupInfo, now time.Time) {
	if !p.IsActive(now) {
		return
	}
	info.Paused = p.Reason
	if p.Until != math.MaxInt64 {
		info.PausedUntil = time.UnixMicro(p.Until).UTC()
	}
}

// StoredGroup has the configuration and the pause of a group, for stores that keep both in one JSON object.
type StoredGroup struct {
	rheo.GroupConfig
	Pause
}
