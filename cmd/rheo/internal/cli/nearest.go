package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rheo-go/rheo/store"
)

// findNearest returns the name that the user probably meant, such as "orders" for "ordres". It tolerates one typo per
// three characters, up to three, or a missing ending.
func findNearest(typed string, names []string) (nearest string, ok bool) {
	if len(typed) > store.MaxNameBytes { // countTypos is quadratic
		return "", false
	}
	typed = strings.ToLower(typed)
	letters := []rune(typed)
	most := min(len(letters)/3, 3)
	fewest := most + 1
	for _, name := range names {
		lower := strings.ToLower(name)
		other := []rune(lower)
		// Bound the work, since a longer name has too many typos anyway.
		other = other[:min(len(other), len(letters)+most+1)]
		typos := countTypos(letters, other)
		if most > 0 && strings.HasPrefix(lower, typed) {
			typos = min(typos, most)
		}
		if typos < fewest {
			nearest = name
			fewest = typos
		}
	}
	return nearest, fewest <= most
}

// countTypos returns the edit distance from a to b, counting a swap of adjacent characters as one edit.
func countTypos(a, b []rune) int {
	edits := make([][]int, len(a)+1) // edits[i][j] is the result for a[:i] and b[:j]
	for i := range edits {
		edits[i] = make([]int, len(b)+1)
		for j := range edits[i] {
			switch {
			case i == 0 || j == 0:
				edits[i][j] = i + j
			case a[i-1] == b[j-1]:
				edits[i][j] = edits[i-1][j-1]
			default:
				edits[i][j] = 1 + min(edits[i-1][j], edits[i][j-1], edits[i-1][j-1])
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					edits[i][j] = min(edits[i][j], 1+edits[i-2][j-2])
				}
			}
		}
	}
	return edits[len(a)][len(b)]
}

// suggestFlag adds the closest known flag to an unknown-flag error.
func suggestFlag(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if nearest, ok := findNearest(unknown.GetSpecifiedName(), names); ok {
		return usagef("%v; did you mean --%s?", err, nearest)
	}
	return err
}
