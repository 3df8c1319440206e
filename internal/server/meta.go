package server

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/server/envs"
	"github.com/pegasuskv/pegasus/internal/services/jobs/backlogjob"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// openMeta makes the control plane's member on first start, and its service.
func (s *Server) openMeta() (err error) {
	if !s.cfg.HasRole("meta") {
		return nil
	}
	var known []meta.MetaMember
	for _, m := range s.cfg.Meta.Members {
		known = append(known, meta.MetaMember{Node: keys.NodeID(m.ID), ClientAddr: m.Client, PeerAddr: m.Peer})
	}
	self, peers := splitMembers(s.cfg)
	s.member, err = metagroup.NewMember(metagroup.MemberOptions{
		Cluster: s.cfg.Cluster.Name, Self: keys.NodeID(s.cfg.Node.ID), Peers: peers, Campaign: s.cfg.Meta.Members[0].ID == s.cfg.Node.ID,
		Host: metagroup.HostOf{Host: s.host}, Caller: s.transport, Files: s.small, Damage: s.damage, Incarnation: s.identity.Incarnation(),
		Place: spread.PlaceOf(s.cfg.Labels()), Condition: s.reach.memberCondition,
		ClusterID: uint8(s.cfg.Cluster.ID), PeerAddr: self.Peer, ClientAddr: self.Client, Reconfigurer: metagroup.Store{Host: s.host},
		StartSequence: s.startSequence, LogSequence: s.logs.Sequence,
		VersionFile: s.identity, AppliedVersion: metagroup.Store{Host: s.host}.ClusterVersion,
		Patience: s.host.StartupWait(), NodeTimeout: s.cfg.Meta.NodeTimeout, Rand: rand.Reader, Logger: s.log.With("part", "meta"),
	})
	if err != nil {
		return err
	}
	s.reach.member = s.member
	s.verifier = &verify.Scheduler{
		Control: s.control, Self: s.self("verify"), Logger: s.log,
		Leading: func() bool { return s.meta.Leading() }, Jobs: func() []*job.Job { return s.meta.Jobs().List() },
	}
	s.failovers = &failovers{meta: s.plane, control: s.control, clusterID: uint8(s.cfg.Cluster.ID), identity: s.identity, self: s.self}
	s.jobs = map[string]*job.BackgroundRunner{
		create.Kind: s.backups.jobs(s.cfg.Meta.NodeTimeout), intake.Kind: s.bulkloadJobs(), intake.FollowKind: s.bulkloadJobs(), restore.Kind: s.restores.jobs(),
		restore.RehearsalKind: s.restores.rehearsalJobs(), restore.ImportKind: s.restores.importJobs(), verify.Kind: job.Background(&verify.Worker{Find: s.verifier.Find}),
	}
	s.jobs[backlogjob.Kind] = s.failovers.backlogJobs()
	s.jobs[mirror.Kind] = s.backups.mirrorJobs()
	s.jobs[admin.SplitKind] = s.splitJobs()
	s.jobs[admin.CompactKind] = s.compactions.jobs()
	s.jobs[admin.CompareKind] = job.Background(&s.comparer)
	for _, kind := range []string{handover.KindSwitchover, handover.KindFailover, handover.KindFailback, handover.KindSite} {
		s.jobs[kind] = s.failovers.jobs(kind)
	}
	checks := settingChecks{meta: s.plane, folders: folderUses{s.plane}, remote: s.remote, security: &s.security, log: s.log}
	s.meta, err = meta.New(meta.Options{
		Sleep: time.Sleep,
		Store: metagroup.Store{Host: s.host}, ClusterName: s.cfg.Cluster.Name, ClusterID: uint8(s.cfg.Cluster.ID),
		Self: keys.NodeID(s.cfg.Node.ID), Members: known, Membership: s.member,
		NodeTimeout: s.cfg.Meta.NodeTimeout, RepairDelay: s.cfg.Meta.RepairDelay, DropHold: s.cfg.Meta.DropHold, Replicas: s.cfg.Meta.Replicas,
		Split: s.splitChecks(), SettingChecks: checks, Redirect: s.addresses.redirect, CompareEvery: s.cfg.Meta.CompareEvery,
		MemberVersions: s.member.Versions, MemberDamage: s.member.Damage, MemberPlace: s.member.Place, JobVersions: jobVersions(s.jobs), Load: loadOptions(&s.cfg),
		HandOver:    s.reach.handOverControl,
		MemberAlive: s.member.Alive, Rebuild: s.member.Rebuild, Envs: envs.Rules(), MoreCommands: s.metaCommand, Elsewhere: s.remotes.Route, AskPeer: s.remotes.Word,
		AskWitness: s.remotes.AskWitness, PeerControl: s.remotes.Control, PeerResolved: s.remotes.Resolved,
		Pairs:       linkplan.Expander{CheckStream: checks.copiedFeed},
		PeerRefusal: s.security.peers.Of, Jobs: runners(s.jobs), Version: s.build.Version, Commit: s.build.Commit, Logger: s.log.With("part", "meta"),
	})
	if err == nil {
		s.plane.Service, s.comparer.Control = s.meta, s.meta
		s.remotes.ClusterID = uint8(s.cfg.Cluster.ID)
		s.remotes.At = s.meta.RemoteAt
		s.remotes.Identity = s.plane.identity
		s.tableLists = s.backups.newTableLists()
		s.openProtection()
		s.regular = checkpoint.NewRegular(checkpoint.RegularOptions{
			Tables: s.meta.CutTables, Leaders: s.backups.cuts, Logger: s.log.With("part", "cuts"),
			Groups: func() []checkpoint.Group { return slices.Concat(s.tableLists.Groups(), s.meta.CutGroups()) },
		})
		s.serveMetaCalls()
	}
	return err
}

// serveMetaCalls answers the other nodes' calls to the control plane.
func (s *Server) serveMetaCalls() {
	s.transport.Handle(pathRoutes, transport.HandleBytes(s.answerRoutes))
	endpoint.RollCall.Serve(s.transport, s.member.RollCall)
	endpoint.Heartbeat.Serve(s.transport, func(ctx context.Context, hb *metaapi.Heartbeat) (*metaapi.HeartbeatReply, error) {
		reply, err := s.meta.HeartbeatWait(ctx, hb)
		// A member without the data role sends no heartbeats, and its jobs must find the nodes too.
		if err == nil && s.data.Load() == nil {
			s.reach.prober.Follow(reply)
			if err := s.book.Update(reply); err != nil {
				s.log.Warn("cannot write the address book", "error", err)
			}
		}
		return reply, misdirected(err)
	})
	endpoint.Leaders.Serve(s.transport, func(_ context.Context, q *metaapi.LeadersQuery) (*metaapi.LeadersReply, error) {
		reply, err := s.meta.Leaders(q)
		return reply, misdirected(err)
	})
	writersCall.Serve(s.transport, s.plane.serveWriters)
	endpoint.Join.Serve(s.transport, func(ctx context.Context, q *metaapi.Join) (*metaapi.JoinReply, error) {
		reply, err := s.member.Join(ctx, q)
		if err == nil && reply.Joined {
			s.meta.NoteJoin(q)
		}
		return reply, err
	})
}

// misdirected tells a caller which member of the control plane to ask, where that is the error.
func misdirected(err error) error {
	var not *metaapi.NotLeaderError
	if !errors.As(err, &not) {
		return err
	}
	detail, merr := json.Marshal(not)
	return errors.Join(&transport.CallError{Status: http.StatusMisdirectedRequest, Message: err.Error(), Detail: detail}, merr)
}
