"""The routes of the shop."""

from django.urls import path

from orders import views

urlpatterns = [
    path("", views.summary),
    path("healthz", views.health),
    path("orders", views.place_order),
]
