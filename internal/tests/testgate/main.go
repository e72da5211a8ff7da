// Command testgate fails if a test was skipped unexpectedly, which neither go test nor gotestsum can do. It reads the JSON output of one or
// more runs, and ends with a line that counts their tests and subtests.
//
//	go test -json ./... | testgate .ci/allowed-skips
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
)

// alwaysAllowed matches the skips of package tier, and those for the one server that Debian lacks. In CI, a missing MongoDB is a failure.
var alwaysAllowed = regexp.MustCompile(`: (not in this tier|MongoDB is not installed):`)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go test -json | testgate ALLOWED-SKIPS")
		os.Exit(2)
	}
	list, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = checkRun(os.Stdin, string(list), os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// checkRun prints the counts of a run. It returns an error if no test passed, and for each skip that the list does not allow.
func checkRun(run io.Reader, list string, out io.Writer) error {
	allowed, err := parseAllowedSkips(list)
	if err != nil {
		return err
	}
	var faults []error
	counts := map[string]int{}    // by action
	output := map[string][]byte{} // by test
	for events := json.NewDecoder(run); events.More(); {
		var e struct{ Action, Package, Test, Output string }
		if err := events.Decode(&e); err != nil {
			return fmt.Errorf("cannot read the output of go test: %w", err)
		}
		if e.Test == "" {
			continue
		}
		name := e.Package + " " + e.Test
		counts[e.Action]++
		switch e.Action {
		case "run":
			delete(output, name)
		case "output":
			output[name] = append(output[name], e.Output...)
		case "skip":
			isListed := slices.ContainsFunc(allowed, func(pattern *regexp.Regexp) bool { return pattern.MatchString(name) })
			if !isListed && !alwaysAllowed.Match(output[name]) {
				faults = append(faults, fmt.Errorf("unexpected skip of %s; make it run, or add it to .ci/allowed-skips:\n%s", name, output[name]))
			}
		}
	}
	if counts["pass"] == 0 {
		faults = append(faults, errors.New("no test passed"))
	}
	fmt.Fprintf(out, "%d tests passed, %d failed, %d skipped\n", counts["pass"], counts["fail"], counts["skip"])
	return errors.Join(faults...)
}

// parseAllowedSkips turns each line "PACKAGE TEST # REASON" into a pattern for "PACKAGE TEST", in which * stands for any text.
func parseAllowedSkips(list string) ([]*regexp.Regexp, error) {
	var allowed []*regexp.Regexp
	for line := range strings.Lines(list) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		name, reason, _ := strings.Cut(line, " # ")
		if strings.Count(name, " ") != 1 || reason == "" {
			return nil, fmt.Errorf("an allowed skip must read PACKAGE TEST # REASON, not %q", line)
		}
		allowed = append(allowed, regexp.MustCompile("^"+strings.ReplaceAll(regexp.QuoteMeta(name), `\*`, ".*")+"$"))
	}
	return allowed, nil
}
