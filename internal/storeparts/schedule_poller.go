package storeparts

import "github.com/rheo-go/rheo/internal/storehook"

// SchedulePoller is implemented by stores that can limit how far ahead a poll for scheduled events looks.
type SchedulePoller = storehook.SchedulePoller
