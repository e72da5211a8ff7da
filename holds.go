package rheo

import (
	"cmp"
	"slices"
	"time"
)

// Hold describes a key or a type whose events fail. A consumer holds them back, tries a few from time to time, and goes on with the others.
type Hold struct {
	Stream string `json:"stream"`
	Group  string `json:"group"`
	// Either Key or Type is set.
	Key  string `json:"key,omitempty"`
	Type string `json:"type,omitempty"`
	// Reason is the last error before the hold began.
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
}

// Holds returns what the consumers of this process hold back, the oldest hold first. Each process has its own holds.
func (c *Client) Holds() []Hold {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []Hold
	for r := range c.running {
		if r.pause != nil {
			all = r.pause.holds.appendHolds(all, r.group)
		}
	}
	slices.SortFunc(all, func(a, b Hold) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Key+a.Type, b.Key+b.Type)) })
	return all
}

// appendHolds adds a description of each hold to all.
func (h *holds) appendHolds(all []Hold, g *Group) []Hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, one := range h.all {
		described := Hold{Stream: g.stream.name, Group: g.name, Key: one.value, Reason: one.reason, Since: one.began}
		if one.field == "type" {
			described.Key, described.Type = "", one.value
		}
		all = append(all, described)
	}
	return all
}
