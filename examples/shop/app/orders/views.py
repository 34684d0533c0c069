"""The views of the shop."""

from django.core.exceptions import ValidationError
from django.forms import CharField
from django.http import HttpRequest, HttpResponse, HttpResponseNotAllowed, JsonResponse

from orders.models import Order, Report


def health(request: HttpRequest) -> HttpResponse:
    """Respond without the database: replacing the web servers would not bring it back."""
    return HttpResponse("ok\n")


def summary(request: HttpRequest) -> HttpResponse:
    """Count what the web servers, the worker and the nightly task have done."""
    return JsonResponse(
        {
            "orders": Order.objects.count(),
            "shipped": Order.objects.filter(shipped=True).count(),
            "reports": Report.objects.count(),
        }
    )


def place_order(request: HttpRequest) -> HttpResponse:
    """Store an order for the worker."""
    if request.method != "POST":
        return HttpResponseNotAllowed(["POST"])

    try:
        item = CharField(max_length=100).clean(request.POST.get("item"))
    except ValidationError as error:
        return JsonResponse({"item": error.messages}, status=400)

    order = Order.objects.create(item=item)
    return JsonResponse({"order": order.id}, status=201)
