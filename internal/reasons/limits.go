package reasons

import (
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// DescribeLimits summarizes a non-empty result of [rheo.Group.Limits] in a phrase to display after the group's
// name, as in:
//
//	has reached its rate limit of 10/s, and is delaying the keys "ann" (paused) and "bob" (throttled)
func DescribeLimits(limits []rheo.Limit, config *rheo.GroupConfig) string {
	var parts, keys []string
	for _, limit := range limits {
		switch {
		case limit.Key != "":
			keys = append(keys, fmt.Sprintf("%s (%s)", wording.QuoteKey(limit.Key), NameLimit(limit, config)))
		case limit.Kind == rheo.LimitRate:
			parts = append(parts, "has reached its rate limit of "+config.Rate.String())
		default:
			parts = append(parts, "is throttled by a handler")
		}
	}
	switch {
	case len(keys) == 1:
		parts = append(parts, "is delaying the key "+keys[0])
	case len(keys) > 1:
		parts = append(parts, "is delaying the keys "+joinKeys(keys))
	}
	return strings.Join(parts, ", and ")
}

// joinKeys lists the first few of at least two keys.
func joinKeys(keys []string) string {
	const mostKeys = 3
	if len(keys) > mostKeys {
		return strings.Join(keys[:mostKeys], ", ") + " and others"
	}
	last := len(keys) - 1
	return strings.Join(keys[:last], ", ") + " and " + keys[last]
}

// NameLimit says in a word or two why a key or a group is waiting: "paused", "throttled" or "rate 10/s".
func NameLimit(limit rheo.Limit, config *rheo.GroupConfig) string {
	switch {
	case limit.Kind == rheo.LimitPause:
		return "paused"
	case limit.Kind == rheo.LimitThrottle:
		return "throttled"
	case limit.Key == "":
		return "rate " + config.Rate.String()
	}
	return "rate " + config.RatePerKey.String()
}
