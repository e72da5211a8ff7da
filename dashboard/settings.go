package dashboard

import (
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
)

// describeLastChange gives the revision of a stream's or group's settings and who last changed them, as far as known.
func describeLastChange(revision int, change *rheo.ConfigChange) string {
	var sentences []string
	if revision > 0 {
		sentences = append(sentences, fmt.Sprintf("The settings have revision %d.", revision))
	}
	if change != nil {
		var settings []string
		for _, setting := range change.Settings {
			settings = append(settings, setting.String())
		}
		sentences = append(sentences, fmt.Sprintf("Last changed by %s (%s): %s.", change.Process, formatTime(change.Time), strings.Join(settings, "; ")))
	}
	return formatLine(strings.Join(sentences, " "))
}
