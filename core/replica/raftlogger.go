package replica

import (
	"fmt"
	"log/slog"
	"strings"

	"go.etcd.io/raft/v3"
)

// raftLogger forwards raft's log messages. Most are only useful for debugging, and are dropped.
type raftLogger struct{ l *slog.Logger }

var _ raft.Logger = raftLogger{}

func (r raftLogger) Debug(v ...any)                   { r.l.Debug(fmt.Sprint(v...)) }
func (r raftLogger) Debugf(format string, v ...any)   {}
func (r raftLogger) Info(v ...any)                    {}
func (r raftLogger) Infof(format string, v ...any)    {}
func (r raftLogger) Warning(v ...any)                 { r.l.Warn("raft: " + fmt.Sprint(v...)) }
func (r raftLogger) Warningf(format string, v ...any) { r.l.Warn("raft: " + fmt.Sprintf(format, v...)) }
func (r raftLogger) Error(v ...any)                   { r.l.Error("raft: " + fmt.Sprint(v...)) }
func (r raftLogger) Errorf(format string, v ...any)   { r.l.Error("raft: " + fmt.Sprintf(format, v...)) }
func (r raftLogger) Fatal(v ...any)                   { panic(strings.TrimSpace(fmt.Sprint(v...))) }
func (r raftLogger) Fatalf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
func (r raftLogger) Panic(v ...any)                   { panic(strings.TrimSpace(fmt.Sprint(v...))) }
func (r raftLogger) Panicf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }
