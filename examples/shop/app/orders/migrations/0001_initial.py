"""Creates the tables."""

from django.db import migrations, models


def primary_key() -> tuple[str, models.Field]:
    """Return the field that Django adds to every model."""
    field = models.BigAutoField(
        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
    )
    return "id", field


class Migration(migrations.Migration):
    """The first schema."""

    initial = True

    operations = [
        migrations.CreateModel(
            name="Order",
            fields=[
                primary_key(),
                ("item", models.CharField(max_length=100)),
                ("shipped", models.BooleanField(db_index=True, default=False)),
            ],
        ),
        migrations.CreateModel(
            name="Report",
            fields=[
                primary_key(),
                ("created_at", models.DateTimeField(auto_now_add=True)),
                ("orders", models.BigIntegerField()),
            ],
        ),
    ]
