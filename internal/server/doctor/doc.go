// Package doctor checks whether a machine has the resources that a node needs. Each check returns a
// verdict, a finding and advice.
//
// (doctor.D1) A check leaves no lasting change: it removes any file that it writes.
//
// (doctor.D2) An inconclusive check says so, and is never reported as passed.
package doctor
