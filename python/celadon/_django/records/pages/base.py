# SPDX-License-Identifier: Apache-2.0
"""The permissions, links and rendering that all pages share."""
from __future__ import annotations

from django.conf import settings
from django.contrib import admin
from django.core.exceptions import PermissionDenied
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.template.response import TemplateResponse
from django.urls import reverse

from celadon._django.records import table


def _is_tenant() -> bool:
    """With django-tenants, the table has the tasks of all tenants."""
    public = getattr(settings, 'PUBLIC_SCHEMA_NAME', 'public')
    return bool(getattr(connection, 'schema_name', public) != public)


def permits(request: HttpRequest, permission: str) -> bool:
    """`permission` is 'view', 'cancel' or 'run'."""
    name = f'{table.LABEL}.{permission}_record'
    return not _is_tenant() and request.user.has_perm(name)  # type: ignore[union-attr]


def require(request: HttpRequest, permission: str) -> None:
    if not permits(request, permission):
        raise PermissionDenied


class ReadOnlyAdmin(admin.ModelAdmin):
    class Media:
        css = {'all': ['celadon/admin.css']}

    def has_view_permission(self, request: HttpRequest, obj: object = None) -> bool:
        return permits(request, 'view')

    def has_cancel_permission(self, request: HttpRequest) -> bool:
        return permits(request, 'cancel')

    def has_run_permission(self, request: HttpRequest) -> bool:
        return permits(request, 'run')

    def has_add_permission(self, request: HttpRequest) -> bool:
        return False

    def has_change_permission(self, request: HttpRequest, obj: object = None) -> bool:
        return False

    def has_delete_permission(self, request: HttpRequest, obj: object = None) -> bool:
        return False

    def _link(self, page: str, *args: object) -> str:
        name = f'admin:{table.LABEL}_record_{page}'
        return str(reverse(name, args=args, current_app=self.admin_site.name))

    def _render(self, request: HttpRequest, page: str, **values: object) -> HttpResponse:
        request.current_app = self.admin_site.name
        context = {
            **self.admin_site.each_context(request),
            'media': self.media,
            'opts': self.opts,  # these three are for Django's breadcrumbs
            'cl': {'opts': self.opts},
            'has_view_permission': True,
        }
        return TemplateResponse(request, f'celadon/{page}.html', {**context, **values})
