// Package security tests authentication, roles and the audit log with real processes and a real KDC.
package security
