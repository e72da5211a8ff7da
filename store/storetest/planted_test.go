package storetest_test

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/storetest"
)

// plantedBugs has, for each bug that the simple store can have, a case that must fail.
var plantedBugs = map[string]string{
	"backlogs starve small keys":                         "fairness/small keys are served beside many backlogs, with a limit per key",
	"delayed events starve new ones":                     "fairness/many delayed events leave a share for new events",
	"delayed events come by their sequence":              "fairness/many delayed events come in the order in which they became due",
	"the filter of the caller counts":                    "filters/only the stored filter passes events",
	"a later event is finished before an open one":       "ordering/a settlement does not count while the event before it is open",
	"deleted events are not counted":                     "missing/events that somebody has deleted count as missed",
	"a sequence is missing":                              "log/a reader that follows concurrent writers sees no gaps",
	"the last sequence is too high":                      "log/a reader that follows concurrent writers sees no gaps",
	"Read includes the sequence":                         "log/Read returns what follows a sequence, up to the limit",
	"Read has no limit":                                  "log/Read returns what follows a sequence, up to the limit",
	"metadata are trimmed":                               "log/metadata comes back unchanged",
	"timestamps have milliseconds":                       "log/timestamps are kept to the microsecond in UTC",
	"timestamps have another time zone":                  "log/timestamps are kept to the microsecond in UTC",
	"arguments are kept":                                 "log/a caller may change its arguments after the call",
	"results share memory":                               "log/a caller may change what a call has returned",
	"acknowledged events are deleted":                    "log/consuming deletes no events",
	"streams are sorted without case":                    "log/streams are listed by name, with their last sequences",
	"names of streams are ignored":                       "log/Streams leaves out names that do not exist",
	"a stream is created again":                          "log/EnsureStream keeps an existing stream",
	"another number of partitions is ignored":            "log/EnsureStream refuses another number of partitions",
	"a new stream is created again":                      "log/many processes can ensure a stream at once",
	"trailing blanks are ignored":                        "log/streams with similar names are separate",
	"the missing group is reported first":                "log/every call reports a missing stream",
	"the schema is created again":                        "log/EnsureSchema can run again",
	"other events come in between":                       "append/a batch keeps its order with nothing in between",
	"half of a batch is stored":                          "append/a batch is stored in all partitions or in none",
	"large batches are cut":                              "append/a batch can have 10000 events",
	"duplicates are stored":                              "append/an ID is stored once",
	"duplicates are not counted":                         "append/an ID is stored once",
	"a duplicate comes back as it was given":             "append/concurrent appends of one ID store one event",
	"the content of a duplicate does not matter":         "append/an ID with other content is a conflict and stores nothing",
	"an ID that occurs twice in a batch is stored twice": "append/an ID that occurs twice in a batch is stored once",
	"IDs belong to all streams":                          "append/two streams can have the same ID",
	"expected sequences are ignored":                     "append/of concurrent appends that expect the same sequence one succeeds",
	"a repeated append conflicts":                        "append/an append with an expected sequence can be repeated",
	"the partition is ignored":                           "append/keys belong to the same partitions as in Erlang",
	"dots in names are lost":                             "json/every kind of value comes back",
	"numbers become floats":                              "json/numbers keep every digit",
	"large payloads are cut":                             "json/payloads of 1 MiB and 64 levels come back",
	"numbers equal texts":                                "query/a number does not equal a text",
	"!= needs the field":                                 "query/a number does not equal a text",
	"null equals a missing field":                        "query/a number does not equal a text",
	"an empty list selects everything":                   "query/in selects one of several values, and exists any value",
	"greater or equal is greater":                        "query/greater and less compare only values of the same type",
	"numbers are compared as floats":                     "query/numbers are compared exactly",
	"names are split at dots":                            "query/conditions reach into the payload",
	"dollar signs are lost":                              "query/conditions reach into the payload",
	"metadata are looked up in the payload":              "query/conditions compare metadata",
	"quotes are doubled":                                 "query/special characters have no meaning in a condition",
	"only the first condition counts":                    "query/all conditions must hold",
	"Since does not include its time":                    "query/Since includes its time, and Before does not",
	"Before includes its time":                           "query/Since includes its time, and Before does not",
	"the lower sequence is ignored":                      "query/sequences are limited exactly",
	"the upper sequence is not included":                 "query/sequences are limited exactly",
	"fractions of a sequence are cut":                    "query/sequences are limited exactly",
	"partitions are not selected":                        "query/partitions are selected",
	"the order is always ascending":                      "query/events are sorted by partition and sequence, or by time",
	"timestamps are sorted as text":                      "query/events are sorted by partition and sequence, or by time",
	"the limit is ignored":                               "query/a query returns no more events than its limit",
	"there is only one page":                             "query/a query returns no more events than its limit",
	"a page continues after the timestamp":               "paging/pages of every size have the same events as the whole result",
	"a page continues after the sequence":                "paging/pages of every size have the same events as the whole result",
	"a descending page repeats its last event":           "paging/descending pages end at the first event",
	"a page may be empty":                                "paging/a page is empty only after the last event",
	"a page of Read leaves out an event":                 "paging/Read reaches the end of a long partition page by page",
	"groups share their progress":                        "groups/each group has its own progress",
	"two consumers get the same event":                   "groups/two consumers never get the same event",
	"every group starts at the end":                      "groups/a group starts at the beginning by default",
	"the frontier starts at 0":                           "groups/a group can start after a sequence of each partition",
	"a group starts at most at the end":                  "groups/a group can start after sequences that do not exist yet",
	"a fetch ignores its partitions":                     "groups/a consumer can fetch from some partitions",
	"a group is created again":                           "groups/EnsureGroup keeps an existing group",
	"another configuration is ignored":                   "groups/EnsureGroup refuses another ordering",
	"a new group is created again":                       "groups/many processes can ensure a group at once",
	"groups are not sorted":                              "groups/groups are listed by name",
	"names of groups are ignored":                        "groups/Groups leaves out names that do not exist",
	"retry delays are not stored":                        "groups/a group has the configuration that it was created with",
	"deliveries have no metadata":                        "leases/a delivery has the whole event and a lease",
	"leases never expire":                                "leases/an event is delivered again after its lease has expired",
	"all leases last equally long":                       "leases/each fetch has its own lease duration",
	"a renewal does nothing":                             "leases/a lease can be renewed again and again",
	"a renewal adds to the old end":                      "leases/a renewal counts from now, even if the lease then ends earlier",
	"a renewal never shortens a lease":                   "leases/a renewal counts from now, even if the lease then ends earlier",
	"an expired lease is lost":                           "leases/an expired lease can be settled until the event is delivered again",
	"the last error is forgotten":                        "leases/a retry without a delay comes at once, with the reason",
	"the delay of a retry is ignored":                    "leases/a retry comes after its delay",
	"the delay of a release is ignored":                  "leases/a release comes after its delay",
	"a release counts the attempt":                       "leases/a release does not count the attempt",
	"a release forgets the last error":                   "leases/a release keeps the reason of the attempt before",
	"rejected events come again":                         "leases/a rejected event never comes again",
	"only a fetch enforces the attempts":                 "leases/a retry beyond the limit of the group is counted",
	"a release of the last attempt makes a dead letter":  "leases/a release of the last attempt makes no dead letter",
	"an expired lease costs an attempt":                  "leases/an expired lease costs no attempt",
	"there are no suspects":                              "strikes/an event becomes a dead letter after its process has ended four times",
	"every lease that expires gives one strike":          "strikes/an event becomes a dead letter after its process has ended four times",
	"dead letters are not reported":                      "strikes/an event becomes a dead letter after its process has ended four times",
	"suspects become dead letters":                       "strikes/thousands of leases that expire twice make no dead letters",
	"suspects are not reported":                          "strikes/a fetch reports suspects and hides them for 30 seconds",
	"every fetch reports suspects":                       "strikes/a fetch reports suspects and hides them for 30 seconds",
	"a fetch returns several suspects":                   "strikes/a fetch of suspects returns one suspect or nothing",
	"a fetch of suspects returns new events":             "strikes/a fetch of suspects returns one suspect or nothing",
	"a fetch of suspects returns other events":           "strikes/a fetch of suspects returns one suspect or nothing",
	"every lease that expires gives four strikes":        "strikes/a suspect that is no longer alone gets one strike",
	"a suspect stays alone forever":                      "strikes/a suspect that is no longer alone gets one strike",
	"a retry keeps strikes":                              "strikes/a retry clears strikes",
	"a release clears strikes":                           "strikes/a release keeps strikes",
	"a replay keeps strikes":                             "strikes/a replay clears strikes",
	"a suspect holds up nothing":                         "strikes/suspects hold up their ordered partition and come in order",
	"acknowledge accepts an old lease":                   "fencing/a lease is refused after the event was delivered again",
	"retry accepts an old lease":                         "fencing/a lease is refused after the event was delivered again",
	"reject accepts an old lease":                        "fencing/a lease is refused after the event was delivered again",
	"release accepts an old lease":                       "fencing/a lease is refused after the event was delivered again",
	"renew accepts an old lease":                         "fencing/either a late renewal or a fetch gets the event",
	"a settled lease stays valid":                        "fencing/a lease is refused after it was settled",
	"a lease is known by its attempt":                    "fencing/a lease is refused after it was released",
	"receipts are ignored":                               "fencing/a lease with a wrong receipt is refused",
	"results have another order":                         "settle/the results have the order of the settlements",
	"a lost lease ends the batch":                        "settle/a stale lease in a batch changes nothing and does not affect the others",
	"only one partition is settled":                      "settle/a batch can have events of several partitions",
	"at most a hundred are settled":                      "settle/a batch can have a thousand events",
	"the next event is acknowledged, too":                "settle/a batch can have every outcome",
	"reasons are cut":                                    "settle/every reason comes back unchanged",
	"unfinished events do not hold the frontier":         "frontier/an unfinished event holds the frontier",
	"dead letters hold the frontier":                     "frontier/a dead letter does not hold the frontier",
	"expired leases are in flight":                       "frontier/a group counts events in flight, retries and dead letters",
	"new events are not unfinished":                      "frontier/unfinished events include those that were never delivered",
	"the oldest unfinished event is not known":           "frontier/a group names the timestamp of its oldest unfinished event",
	"the ordering is ignored":                            "ordering/an ordered partition has one batch in flight",
	"an ordered partition has several batches in flight": "ordering/one renewed lease of a batch holds up the partition",
	"a delay holds up nothing":                           "ordering/an event with a delay holds up its partition",
	"keys are ignored":                                   "keys/one fetch at a time has the events of a key",
	"passed events are lost":                             "keys/one fetch at a time has the events of a key",
	"an event that fails frees its key":                  "keys/an event that fails holds up only its key",
	"a lost key can be kept":                             "keys/a process that has lost an event of a key cannot keep the next one",
	"a busy key holds up everything":                     "keys/a busy key does not hide the events behind it",
	"MaxPerKey is ignored":                               "keys/a group can limit how many events of a key are in flight",
	"the first partition comes first":                    "fairness/a large backlog does not hold up other partitions",
	"a fetch ends after it has found a suspect":          "fairness/suspects do not hide events of other partitions",
	"new events come first":                              "fairness/retries come before new events, the lowest sequence first",
	"the highest sequence comes first":                   "fairness/retries come before new events, the lowest sequence first",
	"a fetch returns too much":                           "fairness/a fetch returns no more events than it asks for",
	"a replay moves the group forward":                   "replay/events that were never delivered do not count and still come",
	"a replay finishes earlier events":                   "replay/unfinished events before the selected ones are not lost",
	"a replay ends all leases":                           "replay/selected events lose their leases, others keep them",
	"a replay keeps leases":                              "replay/selected events lose their leases, others keep them",
	"a replay keeps attempts":                            "replay/attempts start again at 1",
	"a replay keeps delays":                              "replay/an event that waits for a retry comes at once",
	"a replay keeps dead letters":                        "replay/dead letters of selected events are removed",
	"a replay affects all groups":                        "replay/other groups do not notice",
	"a replay affects all partitions":                    "replay/a filter selects the same events as in Query",
	"a seek goes to the beginning":                       "seek/a group can continue at every position",
	"all partitions continue after the same sequence":    "seek/each partition continues after its own sequence",
	"a seek keeps leases":                                "seek/all leases end",
	"a seek keeps all dead letters":                      "seek/dead letters before the position stay, those after it are removed",
	"a seek removes all dead letters":                    "seek/dead letters before the position stay, those after it are removed",
	"dead letters have no metadata":                      "deadletters/a dead letter has the whole event",
	"dead letters have no reason":                        "deadletters/a dead letter has the whole event",
	"dead letters have the time of the event":            "deadletters/a dead letter has the whole event",
	"there are at most a hundred dead letters":           "deadletters/all dead letters are found page by page",
	"dead letters have another order":                    "deadletters/dead letters are sorted by partition and sequence",
	"a redrive replays everything":                       "deadletters/Redrive delivers dead letters again, once",
	"a discarded event comes again":                      "deadletters/Discard removes dead letters and delivers nothing",
	"missing events are delivered":                       "missing/a group skips events that are missing",
	"Trim removes one event too many":                    "retention/Trim removes the oldest events of each partition",
	"Trim has no limit":                                  "retention/Trim removes no more events than its limit",
	"a new group misses removed events":                  "retention/a new group and a seek begin with the first event that is left",
	"dead letters lose their events":                     "retention/a dead letter keeps its event",
	"events in flight are lost":                          "retention/a group keeps the events that it has begun",
	"a redriven event is lost":                           "retention/a dead letter keeps its event",
	"limits cannot be changed":                           "retention/a stream keeps no more than its limits and its groups need",
	"groups are never alive":                             "retention/an abandoned group holds nothing back",
	"an erased ID is forgotten":                          "erase/an erased ID stores nothing when it is appended again",
	"erased events keep their error text":                "erase/for every group an erased event is finished",
	"a deleted stream keeps its groups":                  "deletion/a deleted stream is gone for every call",
	"all groups are deleted":                             "deletion/a deleted group is gone, and the others stay",
	"filters are ignored":                                "filters/a fetch leases only events that the filter selects",
	"a filter skips too much":                            "filters/a fetch leases only events that the filter selects",
	"the last attempt always fails":                      "deadletters/an event that succeeds after a retry is not a dead letter",
	"an attempt under way counts as failed":              "pending/Pending has events in flight and events that wait",
	"a waiting event has a consumer":                     "pending/Pending has events in flight and events that wait",
	"pending events have no last error":                  "pending/Pending has events in flight and events that wait",
	"a page of pending events ends with the partition":   "pending/all pending events are found page by page, in order",
	"at most a thousand events are pending":              "pending/a loop over pending events reaches all of them",
	"RetryNow ends every wait":                           "pending/RetryNow ends the wait of events that have failed",
	"RetryNow forgets attempts":                          "pending/RetryNow ends the wait of events that have failed",
	"GiveUp takes events in flight":                      "pending/GiveUp makes dead letters of events that wait",
	"GiveUp forgets the last error":                      "pending/GiveUp makes dead letters of events that wait",
	"at most a hundred events are given up":              "pending/thousands of events can be given up and discarded at once",
	"a fetch ignores a pause":                            "pause/a paused group gets no events until it is resumed",
	"a pause never ends":                                 "pause/a pause ends at its time",
	"EnsureGroup ends a pause":                           "pause/a pause lasts while the group is changed",
	"a pause is forgotten":                               "pause/a pause lasts over a restart",
	"contexts are ignored":                               "context/a call with a cancelled context changes nothing",
	"a closed store works":                               "context/a closed store refuses every call",
	"the second Close fails":                             "context/a store can be closed twice",
	"no hints come":                                      "notify/a hint comes after an append",
	"hints come only after appends":                      "notify/a hint comes after a retry and after a release",
	"only one consumer gets hints":                       "notify/every consumer gets hints",
	"FindDue does not see retries":                       "due/FindDue names the groups for which a fetch finds something",
	"hints come after stop":                              "notify/no hints come after stop",
	"IDs are forgotten":                                  "durability/duplicates and expected sequences are recognized after a restart",
	"the configuration is forgotten":                     "durability/groups have their configuration after a restart",
	"released events are lost":                           "durability/unfinished events are there after a restart",
	"attempts are forgotten":                             "durability/attempts, errors and delays are kept over a restart",
	"strikes are forgotten":                              "durability/an event that ends the process each time becomes a dead letter",
	"delays are forgotten":                               "durability/attempts, errors and delays are kept over a restart",
	"dead letters are forgotten":                         "durability/dead letters are there after a restart",
	"leased events are lost":                             "durability/after a restart a lease is valid, or its event comes again",
	"a seek is forgotten":                                "durability/a replay and a seek last over a restart",
	"a process reads only its own events":                "sharing/a process reads what another process has written",
	"events are visible before the commit":               "transactions/events are in the log if the transaction commits",
	"a rollback commits":                                 "transactions/events are in the log if the transaction commits",
	"a transaction keeps only its last batch":            "transactions/events of a transaction keep their order, and duplicates are dropped",
	"an open transaction locks the store":                "transactions/an open transaction delays nobody",
	"an acknowledgement counts before the commit":        "transactions/an acknowledgement counts if the transaction commits",
	"a transaction accepts lost leases":                  "transactions/a lost lease is refused in a transaction",
	"a transaction accepts every store":                  "transactions/a transaction works only with its own kind of store",
}

// Each bug must make its case fail. Each case runs in a process of its own, because it may fail with a panic or hang.
func TestPlantedBugs(t *testing.T) {
	tier.Ordinary(t)
	tier.NoRace(t)
	t.Parallel()
	if os.Getenv(bugVariable) != "" {
		t.Skip("this process runs one case with a bug")
	}
	names := storetest.Cases()
	for bug, name := range plantedBugs {
		t.Run(bug, func(t *testing.T) {
			t.Parallel()
			if !slices.Contains(names, name) {
				t.Fatalf("there is no case %q", name)
			}
			if output, err := runCase(t, bug, name); err == nil {
				t.Fatalf("with the bug %q the case %q succeeds:\n%s", bug, name, output)
			} else if !strings.Contains(output, "--- FAIL: TestSimpleStore/") {
				t.Fatalf("the case %q did not fail, but its process did: %v\n%s", name, err, output)
			}
		})
	}
}

// runCase runs one case on a simple store with the bug.
func runCase(t *testing.T, bug, name string) (output string, err error) {
	t.Helper()
	var pattern []string
	for part := range strings.SplitSeq("TestSimpleStore/"+name, "/") {
		pattern = append(pattern, "^"+regexp.QuoteMeta(strings.ReplaceAll(part, " ", "_"))+"$")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := exec.CommandContext(t.Context(), self, "-test.run="+strings.Join(pattern, "/"), "-test.timeout=60s")
	c.Env = append(os.Environ(), bugVariable+"="+bug)
	raw, err := c.CombinedOutput()
	return string(raw), err
}
