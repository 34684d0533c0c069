"""A small Django project; see docs/recipes.md."""
