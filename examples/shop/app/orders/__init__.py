"""A Django project that takes orders and ships them; see docs/shop.md."""
