package redriveplan

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// DescribeStranded returns a warning if a redrive of the letters would overtake earlier dead letters that aren't among
// them, and "" otherwise. It may have to read the log.
func DescribeStranded(ctx context.Context, group *rheo.Group, letters []rheo.DeadLetter) (string, error) {
	count, ordering, err := rheohook.Funcs.CountStranded(group, ctx, letters...)
	if err != nil || count == 0 {
		return "", err
	}
	them := "them"
	if count == 1 {
		them = "it"
	}
	return fmt.Sprintf("This will overtake %s of the same %s, so that you can no longer redrive %s in order. To avoid that, "+
		"redrive all of a %[2]s's dead letters together, or the earliest first.", wording.Count(count, "earlier dead letter"), ordering, them), nil
}

// DescribePausedKeys returns a sentence if some of the letters have a key that is paused, and "" otherwise.
func DescribePausedKeys(ctx context.Context, group *rheo.Group, letters []rheo.DeadLetter) string {
	limits, _ := group.Limits(ctx, store.MaxBatch) // only for this hint
	isPaused := make(map[string]bool)
	for _, limit := range limits {
		isPaused[limit.Key] = limit.Kind == rheo.LimitPause
	}
	var keys []string
	for i := range letters {
		key := letters[i].Key
		if isPaused[key] {
			keys = append(keys, key)
			isPaused[key] = false
		}
	}
	switch len(keys) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("The key %q is paused, so its events wait until that pause ends.", keys[0])
	}
	return fmt.Sprintf("The key %q and %s are paused, so their events wait until those pauses end.", keys[0], wording.Count(len(keys)-1, "other key"))
}
