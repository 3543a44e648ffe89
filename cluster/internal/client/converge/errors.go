package converge

import "errors"

// ErrNotConverged is in the error of a wait for all Regions that ran out of time.
var ErrNotConverged = errors.New("not converged")
