package redriveplan

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/wording"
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
