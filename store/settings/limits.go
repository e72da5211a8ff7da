package settings

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// Announced contains the fields of a group's document that tell consumers that throttles or key pauses exist. The
// limits themselves are in a [store.LimitKeeper]'s records, because there may be a great many.
type Announced struct {
	WaitsUntil int64 `json:"waits_until,omitempty"`
	Pause      int64 `json:"key_pause,omitempty,string"` // a string, because some JSON parsers round large numbers
}

// AnnounceLimits returns the edit for [store.LimitKeeper.AnnounceLimits]. It is not recorded as a configuration change.
func AnnounceLimits(a store.Announcement) GroupEdit {
	return func(g Group) (Group, error) {
		before := g.Announced
		g.Announced.WaitsUntil = max(before.WaitsUntil, a.WaitsUntil)
		switch {
		case a.Pause != 0:
			g.Announced.Pause = a.Pause
		case a.EndPause == before.Pause:
			g.Announced.Pause = 0
		}
		if g.Announced == before {
			return g, nil
		}
		return g.encode()
	}
}

// Limits returns the value that the group's fetches report in [store.FetchReport].Limits.
func (g Group) Limits() store.Limits {
	return store.Limits{
		Rate: store.Rate(g.Rate), RatePerKey: store.Rate(g.RatePerKey), MaxConcurrent: g.MaxConcurrent,
		WaitsUntil: g.Announced.WaitsUntil, HasPausedKeys: g.Announced.Pause != 0,
	}
}

func (g Group) hasLimits(now time.Time) bool {
	limits := g.Limits()
	return limits.Rate.Events > 0 || limits.RatePerKey.Events > 0 || limits.HasPausedKeys || limits.WaitsUntil > now.UnixMicro()
}

// AddAnnounced adds the announced limits and the partition lock to the result of delivery.EncodeConfig. A store that
// passes on the whole document does not need it.
func (g Group) AddAnnounced(encoded string) string {
	if g.Announced == (Announced{}) && g.Lock == (Lock{}) {
		return encoded
	}
	fields := struct {
		Announced Announced `json:"announced,omitzero"`
		Lock      Lock      `json:"lock,omitzero"`
	}{g.Announced, g.Lock}
	encoded, err := KeepUnknown(encoded, fields)
	if err != nil {
		panic(err) // cannot happen: Rheo produced this JSON itself
	}
	return encoded
}
