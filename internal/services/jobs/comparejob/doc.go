// Package comparejob compares the rows of each partition's replicas: regularly, and as the job behind
// `pegasus table verify`. The control plane's leader drives both.
//
// A partition is compared one key range at a time. All voters are told to expect a mark, the leader
// logs it, and each voter computes a digest of the range from the engine snapshot that it took there.
// So a snapshot lasts for one range, whatever the partition's size.
//
// # Invariants
//
// (comparejob.V1) Digests are compared only if every voter has returned one, from the same mark.
//
// (comparejob.V2) A replica is set aside only if a strict majority of the voters agrees on the whole
// partition. A majority for one range is not enough: the replica could be rebuilt from one that is
// wrong in a later range, and those two would then outvote the intact one.
//
// (comparejob.V3) A difference counts only if it is found again at a later mark, just before the verdict.
//
// (comparejob.V4) A job passes only if every voter has read its files from the disk. Regular comparisons
// leave that to the scrub.
package comparejob
