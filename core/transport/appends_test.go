package transport

import (
	"math/rand/v2"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func sampleAppend(t testing.TB) []byte {
	n := new(uint64(300))
	raw, err := proto.Marshal(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: n, From: new(uint64(2)), Term: new(uint64(3)), LogTerm: new(uint64(0)), Index: n, Commit: n,
		Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum(), Term: n, Index: new(uint64(301)), Data: []byte("row")}, {Data: []byte{}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func TestAppendsTakeTheFastPath(t *testing.T) {
	if unmarshalAppend(sampleAppend(t)) == nil {
		t.Error("left to the library")
	}
}

func FuzzUnmarshalIsTheLibrarys(f *testing.F) {
	sample := sampleAppend(f)
	for n := range len(sample) + 1 {
		f.Add(sample[:n])
	}
	rnd := rand.New(rand.NewPCG(5, 6))
	for range 50 {
		raw, err := proto.Marshal(randomEnvelope(rnd).Msg)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		want := new(raftpb.Message)
		wantErr := proto.Unmarshal(in, want)
		got, err := unmarshal(in)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Errorf("got %v (%v), want %v (%v)", got, err, want, wantErr)
		}
	})
}
