# A custom key store of each kind.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "endpoint" { type = string }
variable "changed" { default = false }
variable "proxy" { type = object({ id = string, secret = string }) }
variable "cluster" { type = object({ id = string, anchor = string, password = string }) }

provider "aws" {
  region     = "us-east-1"
  access_key = "AKIAALICEEXAMPLE0001"
  secret_key = "alices-secret-for-tests"
  endpoints {
    kms = var.endpoint
    sts = var.endpoint
  }
}

resource "aws_kms_custom_key_store" "external" {
  custom_key_store_name  = var.changed ? "external, changed" : "external"
  custom_key_store_type  = "EXTERNAL_KEY_STORE"
  xks_proxy_connectivity = "PUBLIC_ENDPOINT"
  xks_proxy_uri_endpoint = "https://terraform.example.com"
  xks_proxy_uri_path     = "/kms/xks/v1"
  xks_proxy_authentication_credential {
    access_key_id         = var.proxy.id
    raw_secret_access_key = var.proxy.secret
  }
}

resource "aws_kms_custom_key_store" "hsm" {
  custom_key_store_name    = var.changed ? "hsm, changed" : "hsm"
  cloud_hsm_cluster_id     = var.cluster.id
  key_store_password       = var.cluster.password
  trust_anchor_certificate = var.cluster.anchor
}

output "external" { value = aws_kms_custom_key_store.external.id }
output "hsm" { value = aws_kms_custom_key_store.hsm.id }
