package watermilltest_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

func TestMain(m *testing.M) {
	// These goroutines are the suite's own. Those of the multiplier stay if a test has stopped reading before all messages have come.
	const watermill = "github.com/ThreeDotsLabs/watermill/"
	goleak.VerifyTestMain(testservers.Main(m),
		goleak.IgnoreTopFunction(watermill+"pubsub/tests.TestReconnect.func2"),
		goleak.IgnoreAnyFunction(watermill+"internal/subscriber.(*multiplier).Subscribe.func2"),
		goleak.IgnoreAnyFunction(watermill+"internal/subscriber.(*multiplier).Subscribe.func3"))
}
