"""The routes of the shop."""

from django.urls import path

from shop import views

urlpatterns = [
    path("", views.index),
    path("healthz", views.health),
    path("cart", views.empty_cart),
    path("uploads", views.upload),
    path("reports", views.report),
]
