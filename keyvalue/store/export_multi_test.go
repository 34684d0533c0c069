package store

import "reflect"

// MultiOrigins counts the marks of the multi copies.
func (s *Store) MultiOrigins() (count int) {
	s.engine.Load().each(func(s *shard) {
		if s.multi != nil {
			count += reflect.ValueOf(s.multi.Copy).Elem().FieldByName("have").Len()
		}
	})
	return count
}
