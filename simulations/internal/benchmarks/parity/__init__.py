"""Sends the same loads through NGINX, the previous release and this build. To add a load, see rows.py."""
