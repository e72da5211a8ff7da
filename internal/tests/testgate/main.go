// Command testgate decides whether a test run has passed. It reads gotestsum's JSON files, lists the tests that were
// rerun, and prints totals that count each test and subtest once. Unlike gotestsum, it fails if a test was skipped
// unexpectedly, or if a rerun passed without proving anything.
//
//	testgate ALLOWED-SKIPS RESULTS...
//	testgate -may-rerun PACKAGE RESULTS
//
// The second form fails if the package's tests must not be rerun.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// alwaysAllowed matches skips by package tier, and skips for MongoDB, the one server that Debian lacks. In CI, a
// missing MongoDB fails the tests instead.
var alwaysAllowed = regexp.MustCompile(`: (not in this tier|MongoDB is not installed):`)

func main() {
	rerunPackage := flag.String("may-rerun", "", "only check whether the failed tests of this package may be rerun")
	flag.Parse()
	var err error
	switch {
	case *rerunPackage != "" && flag.NArg() == 1:
		err = checkRerun(*rerunPackage, flag.Arg(0))
	case *rerunPackage == "" && flag.NArg() >= 2:
		err = checkFiles(flag.Arg(0), flag.Args()[1:])
	default:
		err = errors.New("usage: testgate ALLOWED-SKIPS RESULTS... | testgate -may-rerun PACKAGE RESULTS")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func checkRerun(packagePath, file string) error {
	r, err := readFile(file)
	if err != nil {
		return err
	}
	return r.findPackage(packagePath).checkRerunnable()
}

func checkFiles(allowedSkips string, files []string) error {
	list, err := os.ReadFile(allowedSkips)
	if err != nil {
		return err
	}
	var runs []*run
	for _, file := range files {
		r, err := readFile(file)
		if err != nil {
			return err
		}
		runs = append(runs, r)
	}
	return checkRuns(runs, string(list), os.Stdout)
}

func readFile(file string) (*run, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	r, err := readRun(strings.TrimSuffix(filepath.Base(file), ".json"), f)
	return r, errors.Join(err, f.Close())
}

// checkRuns prints the reruns and the totals. It returns an error if no test passed, if a failure wasn't cleared by a
// rerun, or if a skip isn't on the list.
func checkRuns(runs []*run, list string, out io.Writer) error {
	allowed, err := parseAllowedSkips(list)
	if err != nil {
		return err
	}
	var faults []error
	var reruns []string
	counts := map[string]int{} // by action
	for _, r := range runs {
		for _, p := range r.packages {
			faults = append(faults, p.checkPassed(), p.checkSkips(allowed))
			for _, line := range p.listReruns() {
				reruns = append(reruns, r.name+": "+line)
			}
			p.countResults(counts)
		}
	}
	if counts[passed] == 0 {
		faults = append(faults, errors.New("no test passed"))
	}
	totals := fmt.Sprintf("%d tests passed, %d failed, %d skipped", counts[passed], counts[failed], counts[skipped])
	if len(reruns) > 0 {
		fmt.Fprintln(out, "These tests were rerun. Each is a bug to fix, even if the rerun passed:")
		fmt.Fprintln(out, "  "+strings.Join(reruns, "\n  "))
		totals += fmt.Sprintf("; %d rerun", len(reruns))
	}
	fmt.Fprintln(out, totals)
	return errors.Join(faults...)
}

func (p *packageRun) checkSkips(allowed []*regexp.Regexp) error {
	var faults []error
	for _, s := range p.skips {
		name := p.path + " " + s.test
		isListed := slices.ContainsFunc(allowed, func(pattern *regexp.Regexp) bool { return pattern.MatchString(name) })
		if !isListed && !alwaysAllowed.Match(s.output) {
			const advice = "make it run, or add it to .ci/allowed-skips"
			faults = append(faults, fmt.Errorf("unexpected skip of %s; %s:\n%s", name, advice, s.output))
		}
	}
	return errors.Join(faults...)
}

// parseAllowedSkips turns each line "PACKAGE TEST # REASON" into a pattern for "PACKAGE TEST", in which * stands for
// any text.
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
