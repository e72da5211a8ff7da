package rheocopy

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	roundEvents = 40 // so that a few hundred events take several rounds
	goleak.VerifyTestMain(m)
}
