package storekit

import (
	"math"
	"time"

	"github.com/rheo-go/rheo"
)

// While a pause is active, the group's fetches return nothing, so consumers need not know about it.

// The stores' SQL and Lua also read paused_until, and duplicate the logic of IsActive.

// Pause is the stored form of a group's pause; the zero value means that it is not paused. Store it somewhere that
// every fetch already reads. An expired pause does not need to be removed.
type Pause struct {
	Reason string `json:"paused,omitempty"`
	// Until is in microseconds since 1970, so that a database can compare it. For an indefinite pause it is the
	// largest int64.
	Until int64 `json:"paused_until,omitempty"`
}

// NewPause returns the pause described by the arguments of PauseGroup.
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

// AddTo adds the pause to a group's description, if it is active.
func (p Pause) AddTo(info *rheo.GroupInfo, now time.Time) {
	if !p.IsActive(now) {
		return
	}
	info.Paused = p.Reason
	if p.Until != math.MaxInt64 {
		info.PausedUntil = time.UnixMicro(p.Until).UTC()
	}
}

// StoredGroup combines a group's configuration and pause, for stores that keep both in one JSON object.
type StoredGroup struct {
	rheo.GroupConfig
	Pause
}
