//go:build !linux

package volumes

import "errors"

func (s *Store) sync(Identity) error { return errors.ErrUnsupported }

func syncFileSystem(string) error { return errors.ErrUnsupported }
