package console

import (
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
)

// Open is the former name of [AllowsAnonymous].
//
// Deprecated: Use [AllowsAnonymous].
func Open(c *client.Client) bool {
	return AllowsAnonymous(c)
}

// Keeper is the former name of [NodeRunner].
//
// Deprecated: Use [NodeRunner].
func Keeper(c *client.Client) process.Keeper {
	return NodeRunner(c)
}
