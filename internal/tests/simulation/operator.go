package simulation

import (
	"context"

	"github.com/rheo-go/rheo"
)

// This file plays the operator's and the cron daemon's parts in an [Operation].

func (s *service) isStopped() bool { return s.incident.StopAt > 0 && s.now() >= s.incident.StopAt }

func (s *service) startDrains(ctx context.Context) {
	for s.incident.DrainInterval > 0 && sleep(ctx, s.incident.DrainInterval) == nil && !s.isStopped() {
		s.startProcess(ctx, 0)
	}
}

func (s *service) runConsumer(ctx context.Context, consumer *rheo.Consumer) error {
	if s.incident.DrainInterval == 0 {
		return consumer.Run(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, s.incident.DrainInterval*4/5)
	defer cancel()
	if _, err := consumer.Drain(limited); ctx.Err() == nil {
		return err
	}
	return nil
}

func (s *service) stopProcesses(ctx context.Context) {
	if s.incident.StopAt == 0 || sleep(ctx, s.incident.StopAt) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.processes {
		if s.incident.IsStopKill {
			p.kill()
		}
		p.stop()
	}
}

func (s *service) pauseGroup(ctx context.Context, group *rheo.Group) {
	p := s.incident.Pause
	if p.Until == 0 || p.IsThrottle || sleep(ctx, p.From) != nil {
		return
	}
	if p.IsOfKey {
		s.failOn(group.PauseKey(ctx, "customer-0", "has not paid", s.start.Add(p.Until)))
	} else {
		s.failOn(group.Pause(ctx, "repair", s.start.Add(p.Until)))
	}
}

func (s *service) raiseLimits(ctx context.Context, stream *rheo.Stream) {
	raise := s.incident.Raise
	if raise.At == 0 || sleep(ctx, raise.At) != nil {
		return
	}
	config := s.incident.Config
	if raise.MaxConcurrent {
		config.MaxConcurrent *= 2
	}
	if raise.MaxPerKey {
		config.MaxPerKey *= 2
	}
	if raise.Rate {
		config.Rate.Events *= 2
	}
	_, err := stream.EnsureGroup(ctx, Group, &config)
	s.failOn(err)
	if raise.Handlers {
		for number := range s.incident.Processes {
			s.startProcess(ctx, s.incident.Processes+number)
		}
	}
}
