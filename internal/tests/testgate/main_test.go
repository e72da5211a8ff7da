package main

import (
	"fmt"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func runWithSkip(reason string) string {
	return `{"Action":"pass","Package":"toy/a","Test":"TestOK"}
{"Action":"run","Package":"toy/a","Test":"TestSkip/sub"}
{"Action":"output","Package":"toy/a","Test":"TestSkip/sub","Output":"    a_test.go:4: ` + reason + `\n"}
{"Action":"skip","Package":"toy/a","Test":"TestSkip/sub"}
{"Action":"pass","Package":"toy/a"}
{"Action":"skip","Package":"toy/untested"}
`
}

func TestCheckRun(t *testing.T) {
	const accepted = "1 tests passed, 0 failed, 1 skipped\n<nil>"
	const refused = "unexpected skip of toy/a TestSkip/sub"
	noServer := runWithSkip("no server")
	otherTier := runWithSkip("not in this tier: run it without -short")
	for name, tt := range map[string]struct{ run, list, want string }{
		"unlisted":                   {noServer, "", refused},
		"listed":                     {noServer, "# comment\n\ntoy/* TestSkip/* # a reason\n", accepted},
		"listed for another package": {noServer, "toy/b TestSkip/sub # a reason", refused},
		"listed without a reason":    {noServer, "toy/a TestSkip/sub", "must read"},
		"another tier":               {otherTier, "", accepted},
		"skipped in both tiers":      {otherTier + noServer, "", refused},
		"no MongoDB":                 {runWithSkip("MongoDB is not installed: run make servers"), "", accepted},
		"no tests":                   {"", "", "no test passed"},
		"truncated":                  {noServer[:20], "", "cannot read"},
	} {
		if got := judge(tt.list, tt.run); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

// judge returns what testgate prints for some files of results, followed by its error.
func judge(list string, files ...string) string {
	var runs []*run
	for _, results := range files {
		r, err := readRun("quick", strings.NewReader(results))
		if err != nil {
			return err.Error()
		}
		runs = append(runs, r)
	}
	var out strings.Builder
	err := checkRuns(runs, list, &out)
	fmt.Fprint(&out, err)
	return out.String()
}

// writeEvents turns a list such as "pass TestA, fail" into events of the package toy. An action without a test is the
// package's own. The actions "race" and "chaos" stand for the race detector's report and for tier.NoRerun.
func writeEvents(list string) string {
	var events strings.Builder
	for item := range strings.SplitSeq(list, ", ") {
		action, test, _ := strings.Cut(item, " ")
		fields := fmt.Sprintf(`"Action":%q`, action)
		switch action {
		case "race":
			fields = `"Action":"output","Output":"WARNING: DATA RACE"`
		case "chaos":
			fields = `"Action":"attr","Key":"rerun","Value":"never"`
		}
		fmt.Fprintf(&events, `{%s,"Package":"toy","Test":%q}`, fields, test)
	}
	return events.String()
}

func TestReruns(t *testing.T) {
	const subtestFails = "pass A/ok, fail A/x, fail A, fail, "
	for name, tt := range map[string]struct{ events, want string }{
		"flaky subtest": {
			subtestFails + "pass A/x, pass A, pass",
			":\n  quick: toy A/x (the rerun passed)\n3 tests passed, 0 failed, 0 skipped; 1 rerun\n<nil>",
		},
		"fails again": {
			subtestFails + "fail A/x, fail A, fail",
			"toy A/x (the rerun did not pass)\n1 tests passed, 2 failed, 0 skipped; 1 rerun\ntoy A/x failed",
		},
		"not found again":    {subtestFails + "pass A, pass", "toy A/x failed"},
		"skipped the rerun":  {subtestFails + "skip A/x, pass A, pass", "toy A/x failed"},
		"leak in the rerun":  {subtestFails + "pass A/x, pass A, fail", "toy failed during a rerun"},
		"leak":               {"pass A, fail, pass", "toy failed outside its tests"},
		"crash":              {"fail A, run B, fail, pass A, pass", "toy ended during B"},
		"data race":          {"race A, fail A, fail, pass A, pass", "toy has a data race"},
		"chaos":              {"chaos A, " + subtestFails + "pass A/x, pass A, pass", "toy A failed in a chaos run"},
		"beside a chaos run": {"chaos A, pass A, fail B, fail, pass B, pass", "0 failed, 0 skipped; 1 rerun\n<nil>"},
		"repeated by -count": {"fail A, pass A, fail", "1 tests passed, 1 failed, 0 skipped\ntoy A failed"},
	} {
		if got := judge("", writeEvents(tt.events)); !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestAnotherRunIsNoRerun(t *testing.T) {
	const want = "1 tests passed, 1 failed, 0 skipped\ntoy A failed"
	if got := judge("", writeEvents("fail A, fail"), writeEvents("pass A, pass")); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
