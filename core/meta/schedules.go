package meta

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// maxSchedules bounds the schedules of a cluster.
const maxSchedules = 1000

func (s *Service) scheduleRoutes(a api) {
	get(a, admin.SchedulesRoute, func(l *leading, _ *http.Request) (admin.ScheduleList[admin.ScheduleDetail], outcome) {
		list := []admin.ScheduleDetail{}
		for _, name := range sortedKeys(l.state.schedules) {
			c := l.state.schedules[name]
			list = append(list, admin.ScheduleDetail{Schedule: c, NextUnix: max(0, c.Next(s.opts.Now()).Unix())})
		}
		return admin.ScheduleList[admin.ScheduleDetail]{Schedules: list}, done
	})
	serve(a, admin.PutScheduleRoute, s.apiPutSchedule)
	serve(a, admin.PauseScheduleRoute, s.apiPauseSchedule)
	change(a, admin.RemoveScheduleRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.removeSchedule(r.PathValue("schedule"))
	})
}

// apiPutSchedule checks a schedule, unless the request pauses it: its resume is checked then.
func (s *Service) apiPutSchedule(r *http.Request, q admin.NewSchedule) (*job.Schedule, outcome) {
	c := job.Schedule{Name: r.PathValue("schedule"), Kind: q.Kind, Cron: q.Cron, Spec: q.Spec, Paused: r.URL.Query().Get("paused")}
	put := func(tx *tx) (*job.Schedule, outcome) { return tx.putSchedule(new(c)) }
	if c.Paused != "" {
		return transact(s, r, put)
	}
	isNew := false
	checked := s.checkSetting(func(tx *tx) outcome {
		isNew = tx.state().schedules[c.Name] == nil
		_, out := put(tx)
		return out
	}, func(checks SettingChecks) error {
		err := checks.Schedule(r.Context(), &c)
		// Clients up to release 0.3.0 lack the parameter. They restore a schedule, and pause it next.
		if isNew && !r.URL.Query().Has("paused") && errcode.Of(err) == errcode.RestoredSchedule {
			c.Paused, err = err.Error(), nil
		}
		return err
	})
	return transact(s, r, unlessRefused(checked, put))
}

func (s *Service) apiPauseSchedule(r *http.Request, q admin.Reason) (none, outcome) {
	name, checked := r.PathValue("schedule"), done
	if q.Reason == "" {
		var c *job.Schedule
		checked = s.checkSetting(func(tx *tx) outcome {
			c = tx.state().schedules[name]
			return tx.pauseSchedule(name, "")
		}, func(checks SettingChecks) error { return checks.Schedule(r.Context(), c) })
	}
	return transact(s, r, unlessRefused(checked, func(tx *tx) (none, outcome) { return nil, tx.pauseSchedule(name, q.Reason) }))
}

// putSchedule creates or changes a schedule. A change keeps its history and its pause.
func (tx *tx) putSchedule(c *job.Schedule) (*job.Schedule, outcome) {
	runner := tx.l.opts.Jobs[c.Kind]
	if runner == nil {
		return nil, failed(wire.ErrInvalidParameters, "there are no jobs of kind %q", c.Kind)
	}
	if out := tx.l.allowJob(c.Kind); !out.ok() {
		return nil, out
	}
	if err := errors.Join(c.Check(), runner.Start(&job.Job{Kind: c.Kind, Spec: c.Spec})); err != nil {
		return nil, failed(wire.ErrInvalidParameters, "%v", err)
	}
	st := tx.state()
	old := st.schedules[c.Name]
	if old == nil && len(st.schedules) >= maxSchedules {
		return nil, failed(wire.ErrInvalidParameters, "the cluster has reached its limit of %d schedules: remove one with pegasus backup schedule rm", maxSchedules)
	}
	c.DoneUnix = tx.l.opts.Now().Unix()
	c.MadeUnix = c.DoneUnix
	if old != nil {
		c.MadeUnix = old.MadeUnix
		c.Paused = cmp.Or(c.Paused, old.Paused)
		c.LastJob = old.LastJob
		c.GoodJob = old.GoodJob
		c.GoodUnix = old.GoodUnix
	}
	tx.stageSchedule(c)
	return c, done
}

func (tx *tx) pauseSchedule(name, reason string) outcome {
	old := tx.state().schedules[name]
	if old == nil {
		return failed(wire.ErrObjectNotFound, "there is no schedule %s", name)
	}
	c := *old
	c.Paused = reason
	tx.stageSchedule(&c)
	return done
}

func (tx *tx) removeSchedule(name string) outcome {
	if p := tx.state().Pair; p != nil && p.Settings[pairing.SchedulePrefix+name].Value != nil {
		tx.links().PairRequest.RemovedSchedule = name
	} else if tx.state().schedules[name] == nil {
		return failed(wire.ErrObjectNotFound, "there is no schedule %s", name)
	}
	tx.delete(scheduleRow(name), func(st *state) { delete(st.schedules, name) })
	return done
}

func (tx *tx) stageSchedule(c *job.Schedule) {
	tx.stage(scheduleRow(c.Name), put(scheduleRow(c.Name), encodeRow(c)), func(st *state) { st.schedules[c.Name] = c })
}

// scheduleEvery is how often schedules are checked.
const scheduleEvery = time.Second

// scheduler starts the jobs of schedules.
type scheduler struct {
	board     *job.Board
	log       *slog.Logger
	attribute func(job, by string) (forget func())
	read      func(func(map[string]*job.Schedule)) // calls its argument under the lock, if this member leads
	submit    func(now time.Time, run func(*tx))   // queues a command
	scheduled time.Time                            // when schedules were last checked; guarded by the lock
}

// runSchedules starts the jobs that are due, and records those that have ended. The caller does not
// hold mu. A job is created before the schedule records it, so a new leader finds it by its id.
func (sc *scheduler) runSchedules(now time.Time) {
	var list []*job.Schedule
	sc.read(func(all map[string]*job.Schedule) {
		if now.Sub(sc.scheduled) < scheduleEvery {
			return
		}
		sc.scheduled = now
		for _, name := range sortedKeys(all) {
			list = append(list, all[name])
		}
	})
	for _, c := range list {
		sc.runSchedule(c, now)
	}
}

func (sc *scheduler) runSchedule(c *job.Schedule, now time.Time) {
	next := *c
	if last, err := sc.board.Get(c.LastJob); err == nil {
		if !last.Ended() {
			return // a schedule's jobs do not overlap
		}
		if last.Phase == job.Done {
			next.GoodJob, next.GoodUnix = last.ID, last.CreateUnix
		}
	}
	if at, due := c.Due(now); due {
		id := c.JobID(at)
		if _, err := sc.board.Get(id); errors.Is(err, job.ErrNotFound) {
			forget := sc.attribute(id, "schedule "+c.Name)
			sc.board.Create(now, id, c.Kind, c.Spec, func(_ *job.Job, err error) {
				forget()
				if err != nil {
					sc.log.Warn("a schedule cannot start its job", "schedule", c.Name, "job", id, "error", err)
				}
			})
			return // a later pass records the job once it exists
		}
		next.LastJob, next.DoneUnix = id, at.Unix()
	}
	if next.LastJob == c.LastJob && next.GoodJob == c.GoodJob {
		return
	}
	sc.submit(now, func(tx *tx) {
		if tx.state().schedules[c.Name] == c { // else it was changed meanwhile
			tx.stageSchedule(&next)
		}
	})
}

// Schedules are those that are stored, empty on members that do not lead.
func (s *Service) Schedules() (list []job.Schedule) {
	s.view(func(l *leading) outcome {
		for _, name := range sortedKeys(l.state.schedules) {
			list = append(list, *l.state.schedules[name])
		}
		return done
	})
	return list
}
